// Saves drafts in localStorage, because Telegram may reload or close the Mini App.

const ITEM = "codemojex";
const KEPT_ROUNDS = 8;

/** Return the saved `{draft, place}` of a round, or undefined. */
export const loadDraft = roundId => loadAll().find(saved => saved.roundId === roundId);

export function storeDraft(roundId, draft, place) {
  const others = loadAll().filter(saved => saved.roundId !== roundId);
  const kept = [...others, { roundId, draft, place }].slice(-KEPT_ROUNDS);
  try {
    localStorage.setItem(ITEM, JSON.stringify(kept));
  } catch {
    // The browser forbids storage in frames. Then a reload forgets the draft.
  }
}

function loadAll() {
  try {
    return JSON.parse(localStorage.getItem(ITEM)) ?? [];
  } catch {
    return [];
  }
}
