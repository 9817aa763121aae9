// Announcements for screen readers.

import { findLeader } from "./codes.js";
import { dailyHeading } from "./daily.js";
import { $ } from "./elements.js";
import { roundHeading, starsText } from "./ending.js";
import { describeRow } from "./marks.js";
import { breakText, nightSummaryText } from "./night.js";
import { state } from "./state.js";
import { pointsText, text } from "./texts.js";

let previous = null; // the round state at the previous update

/** Announce the end of the round or a new leader, marks and ruled-out emoji, and game night. */
export function announceChanges() {
  const { round } = state;
  if (!round) return;
  const before = previous;
  const now = collectFacts(round);
  previous = now;
  if (!before) return;
  if (before.round !== round) {
    if (round.night && !now.isOver) speak(`${text("join")} ${now.night}`); // it came without a tap
    return;
  }
  const hasNightChanged = before.night !== now.night;
  // The last announcement may name a player who is hidden now.
  if (before.renameCount !== now.renameCount || hasNightChanged) speak("");
  const sentences = describeChanges(before, now);
  if (hasNightChanged) sentences.push(now.night);
  if (sentences.length) speak(sentences.join(" "));
}

function collectFacts(round) {
  return {
    round,
    best: findLeader(round.rows),
    marked: round.markedRows.at(-1),
    ruledOut: round.ruledOut,
    renameCount: round.renameCount,
    isOver: round.state === "over",
    night: nightSummaryText(round.night),
  };
}

function describeChanges(before, { round, best, marked, ruledOut, isOver }) {
  if (before.isOver) return [];
  if (isOver) return [endSentence(round), breakText()].filter(Boolean);
  const hasNewMarks = marked !== before.marked;
  if (round.isDaily) return hasNewMarks ? [describeRow(round, marked)] : [];
  const sentences = [];
  if (best?.seq !== before.best?.seq && !best.isMine) sentences.push(newBestSentence(round, best));
  if (hasNewMarks) sentences.push(text("new_marks", { marks: describeRow(round, marked) }));
  const newlyRuledOut = ruledOut.filter(button => !before.ruledOut.includes(button));
  const emoji = newlyRuledOut.map(button => round.keyboard[button][1]).join(" ");
  if (emoji) sentences.push(text("ruled_out", { emoji }));
  return sentences;
}

/** Announce through a permanent live region. Screen readers often ignore newly shown elements. */
export const speak = sentence => ($("spoken").textContent = sentence);

function newBestSentence({ worth }, { name, points }) {
  return text("new_best", { name, score: pointsText(points, worth) });
}

function endSentence(round) {
  const { secret, keyboard } = round;
  const heading = round.isDaily ? dailyHeading(round) : roundHeading(round);
  if (!secret) return heading;
  const code = secret.map(button => keyboard[button][1]).join(" ");
  return `${heading}. ${text("code_was", { code })} ${starsText(round)}`;
}
