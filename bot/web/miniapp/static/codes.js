// What guesses say about the code, as pure functions.
//
// A code or guess is a list of emoji, given as indexes into the round's keyboard. `worth` lists an
// emoji's points by distance from its place. A row is a scored guess: {player, guess, points, seq}.
// A marked guess also has `marks`: "in_place", "elsewhere" or "absent" for each place.

/** Whether a guess repeats an emoji. Such a guess finds something out, but can't be right. */
export const isProbe = guess => new Set(guess).size < guess.length;

/** How close points come to the code, from 0 to 1. */
export const shareOf = (points, worth) => points / (worth[0] * worth.length);

export const oldestFirst = rows => [...rows].sort((a, b) => a.seq - b.seq);

/** Mark each place of a guess against a known code. */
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

/** Sort the better guess first. The server names the leader, because only it knows who was scored first. */
const byRank = (a, b) => b.points - a.points || b.isLeader - a.isLeader || a.seq - b.seq;

/** The best guess of each player, the leader's first. A probe can't win, so it counts as 0 points. */
export function findStandings(rows) {
  const best = new Map();
  for (const row of rows) {
    const standing = { ...row, points: isProbe(row.guess) ? 0 : row.points };
    const known = best.get(row.player);
    if (known === undefined || byRank(standing, known) < 0) best.set(row.player, standing);
  }
  return [...best.values()].sort(byRank);
}

/** Deduplicate guesses, keeping the first. Sort probes first and the best guess last. */
function ranked(rows) {
  const first = new Map();
  for (const row of rows) {
    const name = row.guess.join();
    if (!first.has(name)) first.set(name, row);
  }
  const rowsByPoints = [...first.values()].sort(byRank).reverse();
  const probes = rowsByPoints.filter(row => isProbe(row.guess));
  return [...probes, ...rowsByPoints.filter(row => !isProbe(row.guess))];
}

const LISTED = 60; // more rows than these cost time at each guess, and nobody reads them

/** The guesses that the board shows: the best ones, the marked ones, and all of the current player. */
export function listed(rows) {
  const all = ranked(rows);
  return all.filter((row, index) => row.isMine || row.marks || index >= all.length - LISTED);
}

/** Whether the emoji IDs and the nonce give the seal that was published when the round opened. */
export async function isSealRight(emojiIds, nonce, seal) {
  const text = new TextEncoder().encode([...emojiIds, nonce].join("\x1e"));
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", text));
  const hex = Array.from(hash, byte => byte.toString(16).padStart(2, "0")).join("");
  return hex === seal;
}
