// Game night: its line in the header, and a card with the table, the countdown and the winner.

import { $, changeText, create } from "./elements.js";
import { nameOf } from "./players.js";
import { session } from "./room.js";
import { state } from "./state.js";
import { clockText, hourText, text, valueText } from "./texts.js";

const NAME = "\0"; // stands in for a name while a sentence is translated

const isMine = row => row.player_id === session.playerId;

/** Draw the night of the round on screen. The card shows only once that round is over. */
export function drawNight() {
  const night = state.round?.night;
  const isRoundOver = state.round?.state === "over";
  const shows = JSON.stringify([night, isRoundOver]);
  if ($("night").dataset.shows === shows) return; // new rows would lose the scroll position
  $("night").dataset.shows = shows;
  const hasCard = !!night && isRoundOver && (!night.is_over || night.table.length > 0);
  const hasResult = hasCard && night.is_over;
  $("night").hidden = !hasCard;
  $("night-line").replaceChildren(...(hasResult ? [text("night_idle")] : summaryParts(night)));
  $("night-title").replaceChildren(...(hasResult ? summaryParts(night) : [text("night_leaders")]));
  $("night-table").replaceChildren(...(hasCard ? rowElements(night) : []));
}

/** When a night ends or who has won it, as texts and elements. */
function summaryParts(night) {
  if (!night) return [];
  if (!night.is_over) return [text("night_until", { time: hourText(night.ends_ms) })];
  const [first, second] = night.table;
  if (!first) return [text("night_idle")];
  if (second?.place === 1) return [text("night_tie")];
  if (isMine(first)) return [text("night_won_by_you")];
  const [before, after] = text("night_winner", { name: NAME }).split(NAME);
  return [before, create("bdi", "", first.name), after];
}

export const nightSummaryText = night => create("p", "", ...summaryParts(night)).textContent;

function rowElements({ table, unlisted_count: unlistedCount }) {
  const rows = table.map(rowElement);
  if (!unlistedCount) return rows;
  return [...rows, create("li", "more", text("night_more", { number: unlistedCount }))];
}

function rowElement(row) {
  const place = create("b", "", valueText(row.place));
  const name = create("bdi", "", nameOf({ name: row.name, isMine: isMine(row) }));
  const wins = create("span", "", text("wins", { count: row.wins }));
  return create("li", isMine(row) ? "mine" : "", place, " ", name, " ", wins);
}

export const drawBreak = () => changeText($("night-break"), breakText());

/** What follows the break, or "" outside a break. */
export function breakText() {
  const { round, pausedBy, isScoringPaused } = state;
  if (!round?.isInBreak) return "";
  if (pausedBy || isScoringPaused) return text("pause_in_night");
  if (round.breakEndsAt === null) return text("night_nearly_over");
  const leftMs = round.breakEndsAt - performance.now();
  if (leftMs <= 0) return text("night_soon");
  return text("night_break", { time: clockText(leftMs + 999) });
}
