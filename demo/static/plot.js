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

export function drawPlot(svg, { now_s: nowS, waits: allWaits, flood }) {
  const sinceS = nowS - WINDOW_S;
  const waits = allWaits.filter((wait) => wait.scored_s > sinceS);
  const ticks = chooseTicks(Math.max(0, ...waits.map((wait) => wait.duration_s)));
  const { width, height } = svg.getBoundingClientRect();
  const right = width - MARGIN.right;
  const bottom = height - MARGIN.bottom;
  const x = (atS) => MARGIN.left + ((atS - sinceS) / WINDOW_S) * (right - MARGIN.left);
  const y = (durationS) => bottom - (durationS / ticks.at(-1)) * (bottom - MARGIN.top);
  const shapes = [];

  const lowFromS = Math.max(sinceS, flood.low_from_s);
  const lowUntilS = Math.min(nowS, flood.low_until_s);
  if (lowFromS < lowUntilS) {
    const size = `width="${x(lowUntilS) - x(lowFromS)}" height="${bottom - MARGIN.top}"`;
    const labelEnd = Math.max(x(lowUntilS), 180); // keeps the label inside the plot
    shapes.push(`<rect x="${x(lowFromS)}" y="${MARGIN.top}" ${size}/>`);
    shapes.push(`<text x="${labelEnd}" y="13" text-anchor="end">its ceiling is cut to 1</text>`);
  }
  for (const tick of ticks) {
    shapes.push(`<line x1="${MARGIN.left}" x2="${right}" y1="${y(tick)}" y2="${y(tick)}"/>`);
    shapes.push(`<text x="${MARGIN.left - 8}" y="${y(tick) + 4}" text-anchor="end">${tick} s</text>`);
  }
  shapes.push(`<text x="${MARGIN.left}" y="${height - 3}">${WINDOW_S} s ago</text>`);
  shapes.push(`<text x="${right}" y="${height - 3}" text-anchor="end">now</text>`);

  for (const sender of ["flood", "quiet"]) {
    const series = waits.filter((wait) => wait.sender === sender);
    const points = series.map((wait) => `${x(wait.scored_s)},${y(wait.duration_s)}`);
    shapes.push(`<polyline class="${sender}" points="${points.join(" ")}"/>`);
  }
  for (const wait of waits.filter((each) => each.sender === "you")) {
    shapes.push(`<circle class="you" cx="${x(wait.scored_s)}" cy="${y(wait.duration_s)}" r="7"/>`);
  }
  svg.innerHTML = shapes.join("");
}
