import { drawPlot } from "./plot.js";

const POLL_MS = 250;
const TOAST_MS = 3_000;
const MIN_BACKLOG = 30; // fewer guesses are just on their way
const CURRENT_S = 12; // the friends guess more often than this
const MINI_APP_URLS = { app: "app/", daily: "app/?tgWebAppStartParam=today" };
const $ = (selector) => document.querySelector(selector);
const input = $("form input");
const list = $("#messages");
const frame = $("iframe");
let lastAction = Promise.resolve();

// Sends actions one after the other, so that quick taps keep their order.
// No action waits for a slow one, such as a guess while scoring is paused.
function act(action) {
  const body = JSON.stringify(action);
  const send = () => fetch("act", { method: "POST", headers: { "content-type": "application/json" }, body });
  const answer = lastAction.then(send).then((response) => response.json()).catch(() => ({}));
  if (!action.isSlow) lastAction = answer;
  return answer;
}

// --- Tabs

function markTab(name) {
  for (const tab of document.querySelectorAll("nav button")) tab.ariaPressed = tab.value === name;
}

function openTab(name) {
  markTab(name);
  $("#group").hidden = name !== "group";
  frame.hidden = name === "group";
  frame.contentWindow.location.replace(MINI_APP_URLS[name] ?? "about:blank");
  scrollToEnd();
}

// The Mini App has its own links between the round and the daily.
frame.addEventListener("load", () => {
  if (frame.hidden) return;
  markTab(frame.contentWindow.location.search ? "daily" : "app");
  frame.focus({ preventScroll: true });
});

// --- The group

function showToast(text) {
  const toast = document.createElement("p");
  toast.textContent = text;
  $(".toasts").replaceChildren(toast);
  setTimeout(() => toast.remove(), TOAST_MS);
}

function showAlert(text) {
  $("#alert").textContent = text;
  $("dialog").show();
}

function isAtEnd() {
  return list.scrollHeight - list.scrollTop - list.clientHeight < 40;
}

function scrollToEnd() {
  list.scrollTop = list.scrollHeight;
  $("#down").hidden = true;
}

// Changes only the parts that differ, so that a button stays in place while you press it.
function updateMessage(shown, fresh) {
  if (!shown.firstChild.isEqualNode(fresh.firstChild)) shown.firstChild.replaceWith(fresh.firstChild.cloneNode(true));
  if (!shown.isEqualNode(fresh)) shown.replaceWith(fresh);
}

function drawMessages(messages) {
  const wasAtEnd = isAtEnd();
  const old = new Map([...list.children].map((element) => [Number(element.dataset.id), element]));
  for (const [id, html] of messages) {
    const fresh = document.createRange().createContextualFragment(html).firstChild;
    fresh.dataset.id = id;
    if (old.has(id)) {
      updateMessage(old.get(id), fresh);
      old.delete(id);
    } else {
      list.append(fresh);
      $("#down").hidden = false;
    }
  }
  for (const deleted of old.values()) deleted.remove();
  if (wasAtEnd) scrollToEnd();
}

// Offers the emoji of the newest board, because few computers have an emoji keyboard.
function drawEmojiKeyboard() {
  const board = [...list.querySelectorAll(".buttons:has(.success)")].at(-1);
  const labels = [...(board?.querySelectorAll("button") ?? [])].map((button) => button.textContent);
  const emoji = labels.slice(0, labels.indexOf("⌫")).map((label) => label.replace(/[✓✕]/, ""));
  if ($("#emoji").textContent !== emoji.join("")) {
    $("#emoji").innerHTML = emoji.map((each) => `<button>${each}</button>`).join("");
  }
}

function typeEmoji(button) {
  input.value += button.textContent;
  // Enter then sends the guess. On a phone, the focus would open the keyboard.
  if (matchMedia("(pointer: fine)").matches) input.focus();
}

function sendMessage(text) {
  act({ verb: "send", text });
  scrollToEnd();
}

async function pressButton(button) {
  const message = Number(button.closest("section").dataset.id);
  const isGuessButton = button.classList.contains("success");
  const answer = await act({ verb: "press", message, text: button.value, isSlow: isGuessButton });
  if (answer.tab) openTab(answer.tab);
  else if (answer.alert) showAlert(answer.alert);
  else if (answer.toast) showToast(answer.toast);
}

// --- The flood

function formatWait(wait) {
  if (wait === undefined) return "–";
  const decimals = wait.duration_s < 1 ? 2 : 1;
  return `${wait.duration_s.toFixed(decimals)} s`;
}

function drawFigure(section, waits, note) {
  section.querySelector("p").textContent = note;
  section.querySelector("strong").textContent = formatWait(waits.at(-1));
}

function describeQuietRoom({ is_playing: isPlaying, flood }) {
  if (!isPlaying) return "No round is running, so we time another quiet room.";
  if (flood.waiting >= MIN_BACKLOG) return "Rooms take turns, so you skip the backlog.";
  return "Make a guess to see it in the plot.";
}

function describeFloodingRoom({ waiting, ceiling, left_s: leftS, is_paused: isPaused }) {
  if (isPaused) return "It is paused. Resume it in the console.";
  if (waiting >= MIN_BACKLOG) return `${waiting.toLocaleString("en")} guesses are waiting. Its ceiling is ${ceiling}.`;
  return leftS ? `It has no backlog. Its ceiling is ${ceiling}.` : "It is quiet now.";
}

function labelFloodButton({ left_s: leftS, low_from: lowFrom }) {
  if (leftS) return `Flooding: ${Math.ceil(leftS)} s`;
  return lowFrom ? "Flood it again" : "Flood another room";
}

// Few of a backlog's guesses are timed, so its oldest guess gives the current figure.
function listWaits({ waits, flood, now }) {
  if (flood.waiting < MIN_BACKLOG) return waits;
  return [...waits, { sender: "flood", scored_at: now, duration_s: flood.oldest_s }];
}

function drawFlood(state) {
  const { flood } = state;
  const waits = listWaits(state);
  const current = waits.filter((wait) => wait.scored_at > state.now - CURRENT_S);
  const quietWaits = current.filter((wait) => wait.sender !== "flood");
  const floodWaits = current.filter((wait) => wait.sender === "flood");
  drawFigure($("#quiet-room"), quietWaits, describeQuietRoom(state));
  drawFigure($("#flooding-room"), flood.is_paused ? [] : floodWaits, describeFloodingRoom(flood));
  drawPlot($("svg"), { ...state, waits });
  $("#flood").textContent = labelFloodButton(flood);
  $("#flood").ariaDisabled = flood.left_s > 0;
}

// --- Start

async function poll() {
  const state = await fetch("state").then((response) => response.json()).catch(() => null);
  $("#offline").hidden = state !== null;
  if (state) {
    drawMessages(state.messages);
    drawEmojiKeyboard();
    drawFlood(state);
  }
  setTimeout(poll, POLL_MS);
}

function onButton(selector, handle) {
  $(selector).addEventListener("click", (event) => {
    const button = event.target.closest("button");
    if (button) handle(button);
  });
}

onButton("nav", (tab) => openTab(tab.value));
onButton("#commands", (button) => sendMessage(button.textContent));
onButton("#emoji", typeEmoji);
onButton("#messages", pressButton);
onButton("dialog", () => $("dialog").close());
onButton("#down", scrollToEnd);
onButton("#flood", () => act({ verb: "flood" }));
onButton("#open-drawer", () => {
  $("#drawer").hidden = !$("#drawer").hidden;
  scrollToEnd();
});
list.addEventListener("scroll", () => {
  if (isAtEnd()) $("#down").hidden = true;
});
$("form").addEventListener("submit", (event) => {
  event.preventDefault();
  if (input.value.trim()) sendMessage(input.value.trim());
  input.value = "";
});
poll();
