// Keeps the figures current. Each event of the stream is the HTML of the page's live part.

const RETRY_MS = 2000;
const SILENCE_MS = 15000;

const live = document.getElementById("live");
const staleNotice = document.getElementById("stale");
let stream;
let timer;

function setTimer(action, delayMs) {
  clearTimeout(timer);
  timer = setTimeout(action, delayMs);
}

function connect() {
  stream?.close();
  clearTimeout(timer);
  // Browsers open only six connections to a server, for all tabs together.
  if (document.hidden) return;
  stream = new EventSource(live.dataset.stream + location.search);
  stream.onmessage = show;
  stream.onerror = recover;
  setTimer(recover, SILENCE_MS);
}

function show(event) {
  const template = document.createElement("template");
  template.innerHTML = JSON.parse(event.data);
  updateChildren(live, template.content);
  staleNotice.hidden = true;
  setTimer(recover, SILENCE_MS);
}

// EventSource gives up after an error of the proxy, and doesn't tell the status.
async function recover() {
  stream.close();
  staleNotice.hidden = false;
  setTimer(connect, RETRY_MS);
  const signal = AbortSignal.timeout(RETRY_MS);
  const response = await fetch(location.href, { signal }).catch(() => null);
  if (response?.status === 401) location.reload();
}

// Changes only the nodes that differ, so focus, selected text and a click in progress survive.
// A link with another address is replaced: a click in progress must not reach another room.
function updateChildren(parent, newParent) {
  const oldNodes = [...parent.childNodes];
  for (const node of [...newParent.childNodes]) {
    const oldNode = oldNodes.shift();
    if (!oldNode) {
      parent.append(node);
    } else if (oldNode.cloneNode().isEqualNode(node.cloneNode())) {
      updateChildren(oldNode, node);
    } else {
      oldNode.replaceWith(node);
    }
  }
  for (const oldNode of oldNodes) oldNode.remove();
}

document.addEventListener("visibilitychange", connect);
connect();
