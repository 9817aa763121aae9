// Runs a confirmed action once, and shows its result once.

// A second click would repeat the request, and replace its result with "Nothing was changed".
let isSubmitted = false;
document.querySelector("form[method=post]")?.addEventListener("submit", event => {
  if (isSubmitted) event.preventDefault();
  isSubmitted = true;
});
addEventListener("pageshow", () => (isSubmitted = false));

if (document.getElementById("result")) {
  const address = new URL(location);
  for (const name of ["done", "count", "updates", "ceiling"]) address.searchParams.delete(name);
  history.replaceState(null, "", address);
}
