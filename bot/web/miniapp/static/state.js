// Client state: actions.js changes it, and drawing.js renders it.

import { loadDraft, storeDraft } from "./drafts.js";
import { session } from "./room.js";

export const state = {
  title: "", // the chat's
  isPrivate: false, // whether this is the player's own chat with the bot, which has the daily
  pausedBy: null, // "operator", "admin" or "player", while the room is paused
  latest: null, // the room's newest round
  round: null, // the round on screen: after its end it stays until the player goes on
  draft: [], // for each place a button (an index into the round's keyboard), or null
  place: null, // the place that the next button fills, or null
  base: null, // the scored guess that the draft was made from
  sent: null, // the last guess sent from here: its buttons, joined by commas, and its base
  isRefused: false, // whether the server lets this player see the room no more
  isWaiting: false, // whether a guess waits for its score
  isLeaving: false, // whether the player wants to see the next round
};

/** Put a round on screen, with the draft from before a reload. */
export function enterRound(round) {
  const saved = loadDraft(session.player, round?.id);
  state.round = round;
  state.draft = saved?.draft ?? Array(round?.worth.length ?? 0).fill(null);
  state.place = saved ? saved.place : 0;
  state.base = null;
  state.sent = null;
  state.isWaiting = false;
  state.isLeaving = false;
}

export function saveDraft() {
  const { round, draft, place } = state;
  if (round) storeDraft(session.player, round.id, draft, place);
}

export const isFull = () => !state.draft.includes(null);

/** The scored guess that equals the draft, if there is one. */
export function scoredDraft() {
  if (!isFull()) return undefined;
  return state.round.findRow(state.draft);
}

/** Whether the draft is a scored guess with no place chosen. The erase button then clears it. */
export const isClearable = () => state.place === null && !!scoredDraft();
