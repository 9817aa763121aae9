// Draws the last minute: the flooded room's backlog and guesses in flight, and your room's latency.
const WINDOW_S = 60;
const MARGIN = { left: 52, right: 14, top: 14, bottom: 18 };

function formatMs(ms) {
  return ms < 1000 ? `${Math.round(ms)} ms` : `${+(ms / 1000).toFixed(1)} s`;
}

// Returns a round number that is at least the value.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 4, 6, 10].find((factor) => factor * power >= value) * power;
}

// Draws axes, scoring pauses and a series. `scale` maps a value to a height from 0 to 1.
function drawPlot(id, state, { ticks, scale, format, drawSeries }) {
  const svg = document.getElementById(id);
  const { width, height } = svg.getBoundingClientRect();
  const right = width - MARGIN.right;
  const bottom = height - MARGIN.bottom;
  const x = (atS) => right - ((state.now_s - atS) / WINDOW_S) * (right - MARGIN.left);
  const y = (value) => bottom - scale(value) * (bottom - MARGIN.top);
  let shapes = "";
  for (const [fromS, toS] of findPauses(state.samples)) {
    shapes += `<rect x="${x(fromS)}" y="${MARGIN.top}" width="${x(toS) - x(fromS)}" height="${bottom - MARGIN.top}"/>`;
    shapes += `<text x="${x(toS)}" y="10" text-anchor="end">scoring paused</text>`;
  }
  for (const tick of ticks) {
    shapes += `<line x1="${MARGIN.left}" x2="${right}" y1="${y(tick)}" y2="${y(tick)}"/>`;
    shapes += `<text x="${MARGIN.left - 6}" y="${y(tick) + 4}" text-anchor="end">${format(tick)}</text>`;
  }
  for (const agoS of [60, 45, 30, 15, 0]) {
    const label = agoS ? `${agoS} s ago` : "now";
    shapes += `<text x="${x(state.now_s - agoS)}" y="${height - 3}" text-anchor="middle">${label}</text>`;
  }
  svg.innerHTML = shapes + drawSeries(x, y);
}

function findPauses(samples) {
  const pauses = [];
  samples.forEach((sample, index) => {
    if (!sample.is_scoring_paused) return;
    if (samples[index - 1]?.is_scoring_paused) pauses.at(-1)[1] = sample.at_s;
    else pauses.push([sample.at_s, sample.at_s]);
  });
  return pauses;
}

function drawCounts(id, state, fields, minimum) {
  const values = state.samples.flatMap((sample) => fields.map((field) => sample[field]));
  const top = roundUp(Math.max(minimum, ...values));
  const drawLine = (field, x, y) => {
    const points = state.samples.map((sample) => `${x(sample.at_s)},${y(sample[field])}`);
    return `<polyline class="${field}" points="${points.join(" ")}"/>`;
  };
  drawPlot(id, state, {
    ticks: [0, top / 2, top],
    scale: (value) => value / top,
    format: (value) => value.toLocaleString("en"),
    drawSeries: (x, y) => fields.map((field) => drawLine(field, x, y)).join(""),
  });
}

export function drawPlots(state) {
  const sinceS = state.now_s - WINDOW_S;
  const samples = state.samples.filter((sample) => sample.at_s > sinceS);
  const latencies = state.latencies.filter(([atS]) => atS > sinceS);
  const recent = { now_s: state.now_s, samples };
  drawCounts("waiting", recent, ["waiting"], 100);
  drawCounts("in-flight", recent, ["ceiling", "in_flight"], 10);
  drawPlot("latency", recent, {
    ticks: [1, 10, 100, 1000, 10000],
    scale: (ms) => Math.min(1, Math.log10(Math.max(1, ms)) / 4),
    format: formatMs,
    drawSeries: (x, y) => latencies.map(([atS, ms]) => `<circle cx="${x(atS)}" cy="${y(ms)}" r="3"/>`).join(""),
  });
  const last = samples.at(-1);
  const write = (id, text) => (document.getElementById(id).textContent = text);
  write("waiting-now", last ? last.waiting.toLocaleString("en") : "");
  write("in-flight-now", last ? `${last.in_flight}, ceiling ${last.ceiling}` : "");
  write("latency-now", latencies.length ? formatMs(latencies.at(-1)[1]) : "");
}
