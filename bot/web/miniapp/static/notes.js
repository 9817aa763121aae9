// Saves drafts and marks in localStorage, because Telegram may reload or close the Mini App.

const ITEM = "codemojex";
const KEPT_ROUNDS = 8;

/** Return the notes of a round, or undefined. */
export const readNotes = roundId => readAll().find(notes => notes.roundId === roundId);

export function keepNotes(notes) {
  const others = readAll().filter(({ roundId }) => roundId !== notes.roundId);
  const kept = [...others, notes].slice(-KEPT_ROUNDS);
  try {
    localStorage.setItem(ITEM, JSON.stringify(kept));
  } catch {
    // The browser forbids storage in frames. Then a reload forgets the notes.
  }
}

function readAll() {
  try {
    return JSON.parse(localStorage.getItem(ITEM)) ?? [];
  } catch {
    return [];
  }
}

/** Whether something happens for the first time in this browser. */
export function isFirstTime(name) {
  const item = `${ITEM}-${name}`;
  try {
    if (localStorage.getItem(item)) return false;
    localStorage.setItem(item, "happened");
    return true;
  } catch {
    return false; // the browser forbids storage, so it would be the first time for ever
  }
}
