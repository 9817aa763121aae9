// Draws each timed guess of a flood as a bar, from sending until scoring. Both runs have the same scale.
const SPAN_S = 25;
const TICKS_S = [0, 10, 20];
const SLOW_S = 1;
const MIN_ROWS = 22;
const MARGIN = { left: 16, top: 8, bottom: 20 };

/** Return when a guess was scored, or the present time if it still waits. */
export function findEnd(run, wait) {
  return wait.scored_s ?? run.elapsed_s;
}

/** Whether one of your guesses has waited long enough to annoy you. */
export function isSlow(run, wait) {
  return wait.sender === "you" && findEnd(run, wait) - wait.sent_s > SLOW_S;
}

export function drawPlot(svg, run) {
  const { width, height } = svg.getBoundingClientRect();
  const { waits } = run;
  const bottom = height - MARGIN.bottom;
  const rowHeight = (bottom - MARGIN.top) / Math.max(MIN_ROWS, waits.length);
  const x = seconds => MARGIN.left + (Math.min(seconds, SPAN_S) / SPAN_S) * (width - MARGIN.left);
  const shapes = [];

  const fastX = x(TICKS_S.at(-1));
  const upright = `translate(${width - 14} ${MARGIN.top + 6}) rotate(90)`;
  shapes.push(
    `<rect class="fast" x="${fastX}" y="${MARGIN.top}" width="${width - fastX}" height="${bottom - MARGIN.top}"/>`,
  );
  shapes.push(`<text transform="${upright}">full speed</text>`);
  for (const tick of TICKS_S) {
    shapes.push(`<line x1="${x(tick)}" x2="${x(tick)}" y1="${MARGIN.top}" y2="${bottom}"/>`);
    shapes.push(`<text x="${x(tick)}" y="${height - 5}" text-anchor="middle">${tick} s</text>`);
  }
  for (const [row, wait] of waits.entries()) {
    const endS = findEnd(run, wait);
    const left = x(wait.sent_s);
    const length = Math.max(4, x(endS) - left);
    const top = MARGIN.top + row * rowHeight;
    const classes = isSlow(run, wait) ? "you slow" : wait.sender;
    shapes.push(
      `<rect class="${classes}" x="${left}" y="${top}" width="${length}" height="${0.75 * rowHeight}" rx="2"/>`,
    );
    if (wait.sender === "you") {
      shapes.push(
        `<text class="${classes}" x="${left - 4}" y="${top + 0.375 * rowHeight + 4}" text-anchor="end">you</text>`,
      );
    }
  }
  svg.innerHTML = shapes.join("");
}
