// Draws both rooms' waits on one linear axis, and marks the visitor's own guesses.
const WINDOW_S = 40;
const MARGIN = { left: 40, right: 10, top: 20, bottom: 22 };
const STEPS_S = [0.5, 1, 2, 5, 10, 20];

/** Return round values from 0 to at least `highest`, and at least to one second. */
function chooseTicks(highest) {
  const step = STEPS_S.find((each) => 4 * each >= highest) ?? STEPS_S.at(-1);
  const count = Math.max(2, Math.ceil(highest / step));
  return Array.from({ length: count + 1 }, (_, index) => index * step);
}

export function drawPlot(svg, { now, waits: allWaits, flood }) {
  const since = now - WINDOW_S;
  const waits = allWaits.filter((wait) => wait.scored_at > since);
  const ticks = chooseTicks(Math.max(0, ...waits.map((wait) => wait.duration_s)));
  const { width, height } = svg.getBoundingClientRect();
  const right = width - MARGIN.right;
  const bottom = height - MARGIN.bottom;
  const x = (at) => MARGIN.left + ((at - since) / WINDOW_S) * (right - MARGIN.left);
  const y = (durationS) => bottom - (durationS / ticks.at(-1)) * (bottom - MARGIN.top);
  const shapes = [];

  const lowFrom = Math.max(since, flood.low_from);
  const lowUntil = Math.min(now, flood.low_until);
  if (lowFrom < lowUntil) {
    const size = `width="${x(lowUntil) - x(lowFrom)}" height="${bottom - MARGIN.top}"`;
    const labelEnd = Math.max(x(lowUntil), 180); // keeps the label inside the plot
    shapes.push(`<rect x="${x(lowFrom)}" y="${MARGIN.top}" ${size}/>`);
    shapes.push(`<text x="${labelEnd}" y="13" text-anchor="end">ceiling lowered to 1</text>`);
  }
  for (const tick of ticks) {
    shapes.push(`<line x1="${MARGIN.left}" x2="${right}" y1="${y(tick)}" y2="${y(tick)}"/>`);
    shapes.push(`<text x="${MARGIN.left - 8}" y="${y(tick) + 4}" text-anchor="end">${tick} s</text>`);
  }
  shapes.push(`<text x="${MARGIN.left}" y="${height - 3}">${WINDOW_S} s ago</text>`);
  shapes.push(`<text x="${right}" y="${height - 3}" text-anchor="end">now</text>`);

  for (const sender of ["flood", "quiet"]) {
    const series = waits.filter((wait) => wait.sender === sender);
    const points = series.map((wait) => `${x(wait.scored_at)},${y(wait.duration_s)}`);
    shapes.push(`<polyline class="${sender}" points="${points.join(" ")}"/>`);
  }
  for (const wait of waits.filter((each) => each.sender === "you")) {
    shapes.push(`<circle class="you" cx="${x(wait.scored_at)}" cy="${y(wait.duration_s)}" r="7"/>`);
  }
  svg.innerHTML = shapes.join("");
}
