// Player names and colours.

import { oldestFirst } from "./codes.js";
import { text } from "./texts.js";

const HUES = 9; // more are hard to tell apart
const NEXT_HUE = 4; // coprime with HUES, so repeated steps reach every hue

const hues = new Map(); // in degrees, by player

export const nameOf = row => (row.isMine ? text("you") : row.name);

/** Derive each player's hue from their ID. On a collision, the later player gets a free hue. */
export function chooseColours(rows) {
  const players = new Set(oldestFirst(rows).map(row => row.player));
  const taken = new Set();
  for (const player of players) {
    let hue = hashOf(player) % HUES;
    while (taken.has(hue)) hue = (hue + NEXT_HUE) % HUES;
    taken.add(hue);
    if (taken.size === HUES) taken.clear();
    setHue(player, 20 + (hue * 360) / HUES);
  }
}

function hashOf(player) {
  let hash = 0;
  for (const letter of player) hash = (hash * 67 + letter.charCodeAt(0)) % 9_973;
  return hash;
}

function setHue(player, degrees) {
  if (hues.get(player) === degrees) return;
  hues.set(player, degrees);
  // A CSS variable on the root would restyle every element.
  const elements = document.querySelectorAll(`[data-player="${player}"]`);
  for (const { style } of elements) style.setProperty("--hue", degrees);
}

/** Show an element in the colour of a player. */
export function paint(element, player) {
  element.dataset.player = player;
  element.style.setProperty("--hue", hues.get(player));
  element.classList.add("player");
}
