// Pure functions for ranking and marking guesses.
//
// A code or guess is a list of emoji, given as indexes into the round's keyboard. `worth` lists an
// emoji's points by distance from its correct position. A row is a scored guess (see `Round.add`).
// A marked guess also has `marks`: "in_place", "elsewhere" or "absent" for each position.

/** Whether a guess repeats an emoji. Such a probe gives information but can never win. */
export const isProbe = guess => new Set(guess).size < guess.length;

/** Points as a fraction of a perfect score, from 0 to 1. */
export const shareOf = (points, worth) => points / (worth[0] * worth.length);

export const oldestFirst = rows => [...rows].sort((a, b) => a.seq - b.seq);

/** Compute the mark for each position of a guess, given the secret code. */
export function markPlaces(guess, secret) {
  return guess.map((emoji, place) => {
    if (secret[place] === emoji) return "in_place";
    return secret.includes(emoji) ? "elsewhere" : "absent";
  });
}

/** The best mark that each emoji has had, or "". Emoji that are ruled out are "absent". */
export function bestMarks({ markedRows, ruledOut, keyboard }) {
  const best = keyboard.map((_, emoji) => (ruledOut.includes(emoji) ? "absent" : ""));
  for (const { guess, marks } of markedRows) {
    guess.forEach((emoji, place) => {
      if (best[emoji] !== "in_place") best[emoji] = marks[place];
    });
  }
  return best;
}

/** Comparator, best guess first. The server picks the leader, as it knows the scoring order. */
const byRank = (a, b) => b.points - a.points || b.isLeader - a.isLeader || a.seq - b.seq;

/** Comparator, best guess first. A probe can't win, so it comes last whatever its score. */
const byChance = (a, b) => isProbe(a.guess) - isProbe(b.guess) || byRank(a, b);

/** Each player's best guess, best first. */
export function findStandings(rows) {
  const best = new Map();
  for (const row of rows) {
    const known = best.get(row.playerId);
    if (known === undefined || byChance(row, known) < 0) best.set(row.playerId, row);
  }
  return [...best.values()].sort(byChance);
}

/** The best guess, or undefined while there are only probes. */
export const findLeader = rows => findStandings(rows).find(row => !isProbe(row.guess));

/** Keep the first of identical guesses, and the player's own. Sort the best guess last. */
function ranked(rows) {
  const first = new Map();
  const firstOwn = new Map();
  for (const row of rows) {
    const name = row.guess.join();
    if (!first.has(name)) first.set(name, row);
    if (row.isMine && !firstOwn.has(name)) firstOwn.set(name, row);
  }
  return [...new Set([...first.values(), ...firstOwn.values()])].sort(byChance).reverse();
}

const LISTED = 60; // longer lists slow down every update

/** The guesses to show on the board: the best, the marked, and the current player's own. */
export function listed(rows) {
  const all = ranked(rows);
  return all.filter((row, index) => row.isMine || row.marks || index >= all.length - LISTED);
}

/** Whether the revealed code and nonce match the commitment published at the round start. */
export async function isSealRight(emojiIds, nonce, commitment) {
  const text = new TextEncoder().encode([...emojiIds, nonce].join("\x1e"));
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", text));
  const hex = Array.from(hash, byte => byte.toString(16).padStart(2, "0")).join("");
  return hex === commitment;
}
