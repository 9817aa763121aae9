// Live page updates. Each server-sent event contains new HTML for the #live element.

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
  // Hidden tabs stay disconnected, because browsers allow only six connections per host.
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

// EventSource doesn't reconnect after an HTTP error from a proxy and doesn't expose the status
// code, so reconnect manually and fetch the page to detect an expired session.
async function recover() {
  stream.close();
  staleNotice.hidden = false;
  setTimer(connect, RETRY_MS);
  const signal = AbortSignal.timeout(RETRY_MS);
  const response = await fetch(location.href, { signal }).catch(() => null);
  if (response?.status === 401) location.reload();
}

// Updates only the DOM nodes that changed, to preserve focus, text selection and clicks in
// progress. A link whose href changed is replaced, so that a click cannot open the wrong room.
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
