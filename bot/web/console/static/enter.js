// Exchanges the token of a link for a cookie, and takes the token out of the address bar.

async function enter() {
  const token = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  const headers = { "x-authorization": `Bearer ${token}` };
  const response = await fetch("session", { headers }).catch(() => null);
  const isRefused = response?.status === 401;
  if (response?.ok) {
    location.replace("./");
  } else {
    document.getElementById("refusal").hidden = !isRefused;
    document.getElementById("failure").hidden = isRefused;
  }
}

// A second link in the same tab loads no new document.
addEventListener("hashchange", enter);
enter();
