// Saves drafts in localStorage, because Telegram may reload or close the Mini App.

const ITEM = "codemojex";
const KEPT_ROUNDS = 8;
const WAITING_MS = 86_400_000; // the server may have deleted an older guess

/** Whether a draft belongs to this player and round. */
const isDraftOf = (saved, playerId, roundId) =>
  saved.roundId === roundId && saved.player === playerId;

/** Return a player's saved `{draft, place, waiting, commitment}` of a round, or undefined. */
export const loadDraft = (playerId, roundId) =>
  loadAll().find(saved => isDraftOf(saved, playerId, roundId));

export function storeDraft(playerId, roundId, fields) {
  const others = loadAll().filter(saved => !isDraftOf(saved, playerId, roundId));
  const kept = [...others, { player: playerId, roundId, ...fields }].slice(-KEPT_ROUNDS);
  try {
    localStorage.setItem(ITEM, JSON.stringify(kept));
  } catch {
    // Some browsers block storage in iframes. The draft is then lost on reload.
  }
}

/** Return the player's latest draft in a room whose guess got no response, or undefined. */
export const findUnanswered = ({ playerId, roomId }) =>
  loadAll().findLast(
    ({ player, waiting }) =>
      player === playerId &&
      waiting?.roomId === roomId &&
      Date.now() - waiting.savedMs < WAITING_MS,
  );

/** Record that the saved guess of a round has got its response. */
export function markAnswered(playerId, roundId) {
  const saved = loadDraft(playerId, roundId);
  if (saved) storeDraft(playerId, roundId, { ...saved, waiting: null });
}

function loadAll() {
  try {
    return JSON.parse(localStorage.getItem(ITEM)) ?? [];
  } catch {
    return [];
  }
}
