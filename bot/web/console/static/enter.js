// Exchanges the sign-in token for a session cookie and removes it from the address bar.

const TIMEOUT_MS = 15000;

async function enter() {
  const token = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  const headers = { "x-authorization": `Bearer ${token}` };
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const response = await fetch("session", { headers, signal }).catch(() => null);
  const isRejected = response?.status === 401;
  if (response?.ok) {
    location.replace("./");
  } else {
    document.getElementById("rejection").hidden = !isRejected;
    document.getElementById("failure").hidden = isRejected;
  }
}

// Opening another sign-in link in this tab only changes the fragment and doesn't reload the page.
addEventListener("hashchange", enter);
enter();
