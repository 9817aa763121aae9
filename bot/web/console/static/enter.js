// Exchanges the token of a link for a cookie, and takes the token out of the address bar.

async function enter() {
  const token = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  const response = await fetch("session", { headers: { authorization: `Bearer ${token}` } });
  if (response.ok) {
    location.replace("./");
  } else {
    document.getElementById("refusal").hidden = false;
  }
}

// A second link in the same tab loads no new document.
addEventListener("hashchange", enter);
enter();
