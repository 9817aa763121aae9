import { drawPlots } from "./plot.js";

const POLL_MS = 250;
const TOAST_MS = 3_000;
const $ = (selector) => document.querySelector(selector);
const input = $("form input");
let chat = "group";
let lastAction = Promise.resolve();

// Sends actions one after the other, so that quick taps keep their order.
function act(action) {
  const body = JSON.stringify({ chat, ...action });
  const send = () => fetch("act", { method: "POST", headers: { "content-type": "application/json" }, body });
  const answer = lastAction.then(send).then((response) => response.json()).catch(() => ({}));
  if (!action.isSlow) lastAction = answer;
  return answer;
}

function showToast(text) {
  const toast = document.createElement("p");
  toast.textContent = text;
  $(".toasts").append(toast);
  setTimeout(() => toast.remove(), TOAST_MS);
}

function showAlert(text) {
  $("#alert").textContent = text;
  $("dialog").show();
}

function switchChat(name) {
  chat = name;
  for (const tab of document.querySelectorAll("nav button")) {
    tab.setAttribute("aria-pressed", tab.value === name);
    $(`#${tab.value}`).hidden = tab.value !== name;
  }
  $(".toasts").replaceChildren();
  scrollToEnd($(`#${name}`));
}

function scrollToEnd(list) {
  list.scrollTop = list.scrollHeight;
}

// Changes only the parts that differ, so that a button stays in place while you press it.
function drawMessages(list, messages) {
  const wasAtEnd = list.scrollHeight - list.scrollTop - list.clientHeight < 40;
  const old = new Map([...list.children].map((element) => [Number(element.dataset.id), element]));
  for (const [id, html] of messages) {
    const fresh = document.createRange().createContextualFragment(html).firstChild;
    const shown = old.get(id);
    old.delete(id);
    fresh.dataset.id = id;
    if (!shown) list.append(fresh);
    else if (!shown.firstChild.isEqualNode(fresh.firstChild)) shown.firstChild.replaceWith(fresh.firstChild.cloneNode(true));
    if (shown && !shown.isEqualNode(fresh)) shown.replaceWith(fresh);
  }
  for (const deleted of old.values()) deleted.remove();
  if (wasAtEnd) scrollToEnd(list);
}

// Offers the emoji of the newest board, because few computers have an emoji keyboard.
function drawEmojiKeyboard() {
  const board = [...document.querySelectorAll(`#${chat} .buttons:has(.success)`)].at(-1);
  const labels = [...(board?.querySelectorAll("button") ?? [])].map((button) => button.textContent);
  const emoji = labels.filter((label) => /^\p{Extended_Pictographic}\uFE0F?$/u.test(label));
  if ($("#emoji").textContent !== emoji.join("")) {
    $("#emoji").innerHTML = emoji.map((each) => `<button>${each}</button>`).join("");
  }
}

function draw(state) {
  for (const [name, messages] of Object.entries(state.chats)) drawMessages($(`#${name}`), messages);
  drawEmojiKeyboard();
  drawPlots(state);
  const leftS = Math.ceil(state.flood_left_s);
  $("#flood").checked = leftS > 0;
  $("#flood-left").textContent = leftS ? `${Math.floor(leftS / 60)}:${String(leftS % 60).padStart(2, "0")}` : "";
  $("#pause").disabled = Boolean(state.samples.at(-1)?.is_scoring_paused);
}

async function poll() {
  const before = lastAction;
  await before;
  const state = await fetch("state").then((response) => response.json()).catch(() => null);
  $("#offline").hidden = state !== null;
  if (state && before === lastAction) draw(state); // otherwise it may predate a click
  setTimeout(poll, POLL_MS);
}

function sendMessage(text) {
  act({ verb: "send", text });
  scrollToEnd($(`#${chat}`));
}

function onButton(selector, handle) {
  for (const container of document.querySelectorAll(selector)) {
    container.addEventListener("click", (event) => {
      const button = event.target.closest("button");
      if (button) handle(button);
    });
  }
}

onButton("nav", (tab) => switchChat(tab.value));
onButton("#shortcuts", (button) => sendMessage(button.textContent));
onButton("#emoji", (button) => (input.value += button.textContent));
onButton(".messages", async (button) => {
  const message = Number(button.closest("section").dataset.id);
  const isSlow = button.classList.contains("success"); // a guess waits while scoring is paused
  const answer = await act({ verb: "press", message, text: button.value, isSlow });
  if (answer.chat) switchChat(answer.chat);
  else if (answer.alert) showAlert(answer.alert);
  else if (answer.toast) showToast(answer.toast);
});
onButton("dialog", () => $("dialog").close());
$("#show-emoji").addEventListener("click", () => {
  $("#emoji").hidden = !$("#emoji").hidden;
  scrollToEnd($(`#${chat}`));
});
$("form").addEventListener("submit", (event) => {
  event.preventDefault();
  if (input.value.trim()) sendMessage(input.value.trim());
  input.value = "";
});
$("#flood").addEventListener("change", (event) => act({ verb: event.target.checked ? "start_flood" : "stop_flood" }));
$("#pause").addEventListener("click", () => act({ verb: "pause_scoring" }));
poll();
