// Explains the marks: in a legend, in the rules, and for screen readers.

import { create } from "./elements.js";
import { pointsText, text, worthText } from "./texts.js";

const MARKS = ["in_place", "elsewhere", "absent"];
const DAILY_TIPS = [
  "daily_tip_score",
  "daily_star_rule",
  "star_purpose",
  "tip_copy",
  "daily_tip_midnight",
];
const ROUND_TIPS = ["tip_copy", "tip_probe"];

export function legendElements() {
  return MARKS.map(mark => create("span", "", create("i", mark), text(`legend_${mark}`)));
}

/** The rules of a round or daily puzzle. Without one, they leave out what depends on the size. */
export function rulesElements(round) {
  const values = round ? valuesOf(round) : {};
  const examples = MARKS.map(mark =>
    create("p", "example", create("i", mark), text(`rule_${mark}`)),
  );
  const paragraph = name => create("p", "", text(name, values));
  if (round?.isDaily) return [paragraph("daily_rules"), ...examples, ...DAILY_TIPS.map(paragraph)];
  const scoring = paragraph(round ? "rules" : "rules_any_size");
  return [scoring, paragraph("marks_rule"), ...examples, ...ROUND_TIPS.map(paragraph)];
}

function valuesOf({ worth, keyboard, max_guesses: guesses }) {
  return {
    places: worth.length,
    emoji_count: keyboard.length,
    guesses,
    full: worthText(worth[0], worth),
    step: worthText(worth[0] - worth[1], worth),
  };
}

/** Describe a guess for screen readers in the order shown: marked emoji, any name, the score. */
export function describeRow({ keyboard, worth }, { guess, marks, points }, name = "") {
  const places = guess.map((button, place) =>
    text(`marked_${marks[place]}`, { emoji: keyboard[button][1] }),
  );
  return [...places, `${name} ${pointsText(points, worth)}`.trim()].join(". ");
}
