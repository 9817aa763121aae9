// Renders the client state. Event handlers are in actions.js.

import { bestMarks, isProbe, listed, markPlaces, oldestFirst, shareOf } from "./codes.js";
import { dailyHeading, drawDailyEnding } from "./daily.js";
import { $, changeText, create, ignoreTaps } from "./elements.js";
import { clearPanel, drawEnding, roundHeading } from "./ending.js";
import { describeRow, legendElements, rulesElements } from "./marks.js";
import { drawBreak, drawNight } from "./night.js";
import { chooseColours, lettersOf, nameOf, paint } from "./players.js";
import { speak } from "./speech.js";
import { drawStage, layOutStage } from "./stage.js";
import { isClearable, isDraftWaiting, isFull, isWaiting, scoredDraft, state } from "./state.js";
import { clockText, percentOf, pointsText, text, timeOfDayText } from "./texts.js";

const NOTICE_MS = 5_000;
const STRAY_TAP_MS = 1_000;
const SHORT_NAME = 8; // letters

export const LETTERS = "abcdefghijklmnop"; // keyboard shortcuts for the emoji buttons

const emojiOf = button => state.round.keyboard[button][1];

// Measure the fixed parts of the page, so that daily puzzle rows can fill the remaining height.
const fixedParts = [document.querySelector("header"), $("code-caption"), $("dock")];
const fixedPartsObserver = new ResizeObserver(() => {
  const taken = fixedParts.reduce((sum, part) => sum + part.offsetHeight, 0);
  document.body.style.setProperty("--taken", `${taken}px`);
});
for (const part of fixedParts) fixedPartsObserver.observe(part, { box: "border-box" });

/** Show a temporary notice. An empty `sentence` removes it. */
export function notify(sentence) {
  state.notice = sentence;
  drawNotice();
  clearTimeout(notify.timer);
  if (sentence) notify.timer = setTimeout(notify, NOTICE_MS, "");
}

/** Show the temporary notice, or a connection problem for as long as it lasts. */
export function drawNotice() {
  const sentence = state.notice || connectionText();
  if (sentence === $("notice").textContent) return;
  const draft = $("slots").getBoundingClientRect();
  const headerTop = $("notice").parentElement.getBoundingClientRect().top;
  $("notice").classList.toggle("at-draft", draft.height > 0);
  $("notice").style.setProperty("--draft-top", `${draft.top - headerTop}px`);
  $("notice").textContent = sentence;
  if (sentence) speak(sentence);
}

function connectionText() {
  const status = state.request?.status;
  if (status === "unsent") return `${text("unsent")} ${text("reconnecting")}`;
  if (status === "too_fast") return text("too_fast");
  return state.isOffline ? text("reconnecting") : "";
}

/** Build the elements that don't change during a round. */
export function layOut() {
  const { worth, keyboard, isDaily } = state.round;
  const { style } = document.documentElement;
  style.setProperty("--places", worth.length);
  style.setProperty("--columns", Math.min(8, keyboard.length / 2));
  $("keyboard").before($("slots")); // a daily puzzle moves the slots into the board
  $("board").replaceChildren();
  clearPanel();
  $("board").ariaLabel = text(isDaily ? "daily_board" : "board");
  if (isDaily) layOutDaily();
  layOutStage(state.round);
  $("legend").replaceChildren(...legendElements());
  $("slots").replaceChildren(...worth.map(() => create("button", "")), create("output", ""));
  $("keyboard").replaceChildren(...keyboard.map(buttonElement));
}

export const drawRules = () => $("rules").replaceChildren(...rulesElements(state.round));

/** Fill the board with the draft, and an empty row for each further guess. */
function layOutDaily() {
  const { round } = state;
  $("board").append(create("li", "draft", $("slots")));
  for (let number = 1; number < round.max_guesses; number++) {
    const row = create("li", "blank grid", ...round.worth.map(() => create("i", "")));
    row.ariaHidden = true;
    $("board").append(row);
  }
}

function buttonElement([, emoji], button) {
  const element = create("button", "", emoji);
  element.dataset.letter = LETTERS[button];
  return element;
}

export function draw() {
  const { round } = state;
  const wasPlaying = ["open", "paused", "counting"].includes(document.body.dataset.state);
  // The result panel replaces the keyboard, so a tap that was meant for it could start a round.
  if (wasPlaying && round?.state === "over") ignoreTaps($("panel"), STRAY_TAP_MS);
  document.body.dataset.state = stateName();
  document.body.classList.toggle("daily", !!round?.isDaily);
  document.body.classList.toggle("paused", !!state.pausedBy);
  if (round) chooseColours(round.rows);
  drawTitle();
  changeText($("headline"), headlineText(round));
  changeText($("pause"), pauseText());
  drawNight();
  if (isDailyOver()) drawDailyEnding();
  else if (!round || round.state === "over") drawEnding();
  $("panel").ariaBusy = state.request?.kind === "round";
  if (round) drawRound(round);
  drawNotice();
}

function pauseText() {
  const { pausedBy, pauseEndsMs, isScoringPaused } = state;
  if (!pausedBy) return isScoringPaused ? text("scoring_paused") : "";
  const lines = [text(`paused_by_${pausedBy}`)];
  if (pauseEndsMs) lines.push(text("pause_ends", { time: timeOfDayText(pauseEndsMs) }));
  if (isGuessHeld()) lines.push(text("guess_saved"));
  return lines.join("\n");
}

/** Whether the server has accepted the player's guess, and a pause delays its score. */
function isGuessHeld() {
  const { pausedBy, isScoringPaused, round, request } = state;
  if (!isWaiting() || request.status !== "queued") return false;
  if (isScoringPaused) return true;
  // In a group, the last guesses of a round are scored in spite of an admin's pause.
  return pausedBy === "admin" ? round.state === "paused" : !!pausedBy;
}

function drawRound(round) {
  drawStage(round);
  if (round.isDaily) drawDailyBoard();
  else drawBoard();
  lockBoard(round.state === "over");
  drawDraft();
  const hasMarks = round.isDaily || round.markedRows.length > 0;
  $("legend").hidden = !hasMarks;
  $("marks-promise").hidden = hasMarks;
}

const isDailyOver = () => !!state.round?.isDaily && state.round.state === "over";

function stateName() {
  if (state.isRejected) return "rejected";
  return state.round?.state ?? "none";
}

function drawTitle() {
  const { round, title } = state;
  const name = round?.isDaily ? text("daily_title", { number: `${round.number}` }) : title;
  changeText($("title"), name || "Codemojex");
  document.title = $("title").textContent;
}

/** The headline shows the instructions during a round, and the result afterwards. */
function headlineText(round) {
  if (!round) return text(state.pausedBy ? "paused" : "no_round");
  if (round.state === "over") return round.isDaily ? dailyHeading(round) : roundHeading(round);
  if (round.state !== "open") return text(round.state);
  return text("hidden", { places: round.worth.length });
}

/** Redraw the draft, the keyboard and the action buttons. */
export function drawDraft() {
  const known = bestMarks(state.round);
  state.draft.forEach((button, place) => {
    drawSlot(place, button, known[button]);
  });
  [...$("keyboard").children].forEach((element, button) => {
    drawButton(element, button, known[button]);
  });
  drawScore();
  highlightDraftRow();
  $("guess").textContent = guessLabel();
  // Use aria-disabled, so that screen reader users can still tab to the button.
  $("guess").ariaDisabled = !canGuess();
  $("erase").textContent = isClearable() ? "🗑️" : "⌫";
  $("erase").ariaLabel = text(isClearable() ? "clear" : "erase");
}

/** The board is sorted by score, so show the player where their guess has landed. */
function highlightDraftRow() {
  $("board").querySelector(".current")?.classList.remove("current");
  if (state.round.state !== "over") scoredDraft()?.element?.classList.add("current");
}

/** The daily puzzle allows a repeated guess. The player is told that it cost no attempt. */
function canGuess() {
  const { round } = state;
  if (!isFull() || isWaiting() || round.state !== "open") return false;
  return round.isDaily || !scoredDraft();
}

/** The label of the Guess button. While it is disabled, the label explains why. */
function guessLabel() {
  const { draft, round } = state;
  if (round.state === "paused") return text("paused");
  if (round.state === "counting") return text("counting");
  if (round.isDaily && isDraftWaiting()) return waitingText(); // it has no score beside the slots
  const missing = draft.filter(button => button === null).length;
  if (missing === draft.length) return text("pick", { count: missing });
  if (missing) return text("more", { count: missing });
  if (isWaiting() && !isDraftWaiting()) return text("wait");
  const scored = scoredDraft();
  if (!scored || round.isDaily) return text("guess");
  return scored.isMine ? text("change_one") : text("had_that", { name: shortNameOf(scored) });
}

function waitingText() {
  if (isGuessHeld()) return text("saved");
  return text(state.request.status === "queued" ? "waiting" : "sending");
}

/** Truncate a name for the button. Keeping only the first word would split compound names. */
function shortNameOf({ name }) {
  const letters = lettersOf(name);
  if (letters.length <= SHORT_NAME) return name;
  const beginning = letters.slice(0, SHORT_NAME - 1).join("");
  return `${beginning.trimEnd()}…`;
}

function drawSlot(place, button, mark) {
  const slot = $("slots").children[place];
  const emoji = button === null ? "" : emojiOf(button);
  const isChosen = place === state.place;
  slot.textContent = emoji;
  slot.classList.toggle("empty", !emoji);
  slot.classList.toggle("absent", mark === "absent");
  slot.classList.toggle("chosen", isChosen);
  slot.ariaLabel = text("place", { place: place + 1, emoji: emoji || text("empty") });
  slot.ariaPressed = isChosen;
}

function drawButton(element, button, mark) {
  const emoji = emojiOf(button);
  element.className = (state.draft.includes(button) ? "used " : "") + mark;
  element.ariaLabel = mark ? text(`marked_${mark}`, { emoji }) : emoji;
}

/** Show the draft's score beside the slots, if it has one. */
function drawScore() {
  const output = $("slots").lastChild;
  const scored = scoredDraft();
  const gain = scored && gainOf(scored);
  const score = scored ? pointsText(scored.points, state.round.worth) : "";
  const note = scoreNote(scored, gain);
  // Screen readers announce replaced text again, even if it is unchanged.
  if (output.textContent !== score + note) output.replaceChildren(score, create("small", "", note));
  output.classList.toggle("waiting", isDraftWaiting() && !scored);
  output.classList.toggle("up", gain > 0);
}

/** The percentage points that the last sent guess gained over the guess it was edited from, or null. */
function gainOf(scored) {
  const { sent } = state;
  if (!sent?.base || sent.guess !== scored.guess.join()) return null;
  const { worth } = state.round;
  return percentOf(scored.points, worth) - percentOf(sent.base.points, worth);
}

function scoreNote(scored, gain) {
  if (!scored) return isDraftWaiting() ? waitingText() : "";
  if (gain === null) return nameOf(scored);
  const difference = `${Math.abs(gain)}%`;
  if (gain === 0) return `± ${difference}`;
  return gain > 0 ? `▲ +${difference}` : `▼ −${difference}`;
}

function drawBoard() {
  const { round } = state;
  const board = $("board");
  const latestMarked = round.markedRows.at(-1);
  const shown = listed(round.rows);
  shown.forEach((row, index) => {
    row.element ??= roundRowElement(row);
    // Moving an element makes it lose focus, so move a row only if its position changed.
    if (board.children[index] !== row.element)
      board.insertBefore(row.element, board.children[index] ?? null);
    row.element.classList.toggle("pinned", row === latestMarked && !round.secret);
    drawRowMarks(row);
  });
  while (board.children.length > shown.length) board.lastChild.remove();
  changeText($("tip"), tipText(round));
}

/** Tell a new player what to do next. */
function tipText({ rows }) {
  if (!rows.length) return text("tip_start");
  const ownCount = rows.filter(row => row.isMine).length;
  if (ownCount === 0) return text("tip_copy");
  return ownCount <= 2 ? text("tip_first") : "";
}

/** Show the marks of a guess, or its ruled-out emoji. Once the code is revealed, mark them all. */
function drawRowMarks(row) {
  const { round } = state;
  const button = row.element.firstChild;
  const marks = round.secret ? markPlaces(row.guess, round.secret) : row.marks;
  row.guess.forEach((emoji, place) => {
    const knownMark = round.ruledOut.includes(emoji) ? "absent" : "";
    button.children[place].className = marks?.[place] ?? knownMark;
  });
  if (!marks) return;
  button.classList.add("marked");
  button.ariaLabel = describeRow(round, { ...row, marks }, nameOf(row));
}

/** List the daily puzzle guesses in order above the draft, each replacing an empty row. */
function drawDailyBoard() {
  const { round } = state;
  const board = $("board");
  oldestFirst(round.rows).forEach((row, index) => {
    row.element ??= dailyRowElement(row);
    if (board.children[index] !== row.element)
      board.insertBefore(row.element, board.children[index]);
  });
  const blanks = [...board.querySelectorAll(".blank")];
  const blankCount = Math.max(0, round.max_guesses - round.rows.length - 1);
  for (const blank of blanks.slice(blankCount)) blank.remove();
  board.classList.toggle("finished", round.isFinished);
  const rowCount = round.state === "over" ? round.rows.length : round.max_guesses;
  document.body.style.setProperty("--rows", rowCount || 1);
}

function dailyRowElement(row) {
  const emoji = row.guess.map((button, place) => create("i", row.marks[place], emojiOf(button)));
  const score = create("b", "", pointsText(row.points, state.round.worth));
  const element = create("button", "row marked grid", ...emoji, score);
  element.ariaLabel = describeRow(state.round, row);
  return create("li", "", element);
}

/** When the round is over, make the scrollable list a single tab stop instead of each guess. */
function lockBoard(isOver) {
  for (const row of $("board").querySelectorAll("li > button")) row.disabled = isOver;
  const scroller = $("board").closest("main");
  if (isOver) scroller.tabIndex = 0;
  else scroller.removeAttribute("tabindex");
}

function roundRowElement(row) {
  const { worth } = state.round;
  const name = create("bdi", "", nameOf(row));
  paint(name, row.playerId);
  const points = create("b", "", pointsText(row.points, worth));
  const score = create("span", "score", name, " ", points);
  score.style.setProperty("--share", `${100 * shareOf(row.points, worth)}%`);
  const emoji = row.guess.map(button => create("i", "", emojiOf(button)));
  const element = create("button", "row grid", ...emoji, score);
  element.classList.toggle("mine", row.isMine);
  element.classList.toggle("probe", isProbe(row.guess));
  return create("li", "", element);
}

export function drawClock(leftMs) {
  const { round } = state;
  // Hide the countdown during a pause, because it would look like the time until the pause ends.
  const hasClock = ["open", "counting"].includes(round?.state) && !round.isDaily;
  const time = hasClock ? clockText(leftMs + 999) : "";
  changeText($("clock"), time);
  $("clock").classList.toggle("hot", !!time && round.state === "open" && leftMs <= 30_000);
  drawBreak();
  if (!isDailyOver()) return;
  changeText($("headline"), headlineText(round));
  drawDailyEnding();
}
