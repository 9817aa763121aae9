// Client state: actions.js changes it, and drawing.js renders it.

import { loadDraft, storeDraft } from "./drafts.js";
import { session } from "./room.js";

export const state = {
  title: "", // the chat title
  isPrivate: false, // whether this is a private chat, where the daily puzzle is available
  pausedBy: null, // "operator", "admin" or "player", while the room is paused
  pauseEndsMs: null, // the Unix time at which a timed pause ends
  isScoringPaused: false, // whether an operator has paused scoring in all rooms
  latest: null, // the room's newest round
  round: null, // the round on screen, which stays after it ends until the player moves on
  draft: [], // an index into the emoji keyboard for each position, or null
  place: null, // the position that the next emoji fills, or null
  base: null, // the scored guess that the draft was made from
  sent: null, // the last guess sent from here: its `id`, its buttons joined by commas, and its `base`
  request: null, // the player's unanswered request: its `kind`, "guess" or "round", and its `status`
  notice: "", // the reaction to the player's last action, for a few seconds
  isOffline: false, // whether the event stream fails to reconnect
  isRejected: false, // whether the server has denied access to the room
  isLeaving: false, // whether the player wants to see the next round
};

/** Switch to a round and restore its saved draft, and the guess that was waiting for its score. */
export function enterRound(round) {
  const saved = loadDraft(session.playerId, round?.id);
  if (round) round.commitment ??= saved?.commitment; // a round that is over can't prove its own
  state.round = round;
  state.draft = saved?.draft ?? Array(round?.worth.length ?? 0).fill(null);
  state.place = saved ? saved.place : 0;
  state.base = null;
  state.sent = saved?.waiting ?? null;
  state.request = null;
  state.notice = "";
  state.isLeaving = false;
}

export function saveDraft() {
  const { round, draft, place, sent } = state;
  if (!round) return;
  const waiting = isWaiting() ? describeWaiting(round, sent) : null;
  storeDraft(session.playerId, round.id, { draft, place, waiting, commitment: round.commitment });
}

/** What is needed to send a guess again after a reload, even if its round is gone. */
function describeWaiting(round, { id, guess }) {
  const emojiIds = round.emojiIdsOf(guess);
  return { id, guess, emojiIds, roomId: session.roomId, savedMs: Date.now() };
}

/** Whether a guess waits for its score. */
export const isWaiting = () => state.request?.kind === "guess";

/** Whether the draft is the guess that waits for its score. */
export const isDraftWaiting = () => isWaiting() && state.sent.guess === state.draft.join();

export const isFull = () => !state.draft.includes(null);

/** The scored guess that equals the draft, if there is one. */
export function scoredDraft() {
  if (!isFull()) return undefined;
  return state.round.findRow(state.draft);
}

/** Whether erase clears the whole draft: it is already scored, and no position is selected. */
export const isClearable = () => state.place === null && !!scoredDraft();
