// Translations and value formatting.

const data = JSON.parse(document.getElementById("data").textContent);

/** Maps each size name to [code length, number of emoji]. */
export const sizes = data.sizes;

/** The language of the Mini App. */
export const language = document.documentElement.lang;

/** Reload if the player's language differs from the document's. */
export function changeLanguage(tag) {
  if (tag === language) return;
  const address = new URL(location);
  address.searchParams.set("language", tag);
  location.replace(address);
}

// Use Latin digits in every language, to match scores and clocks.
const numbers = new Intl.NumberFormat(`${language}-u-nu-latn`);
const pluralRules = new Intl.PluralRules(language);

/** Translate `key` and fill in its values. `count` selects the plural form. */
export function text(key, values = {}) {
  const form = pluralRules.select(values.count ?? 0);
  const sentence = data.texts[`${key}_${form}`] ?? data.texts[key] ?? data.texts[`${key}_other`];
  return sentence.replace(/\{(\w+)\}/g, (_, name) => valueText(values[name]));
}

export const valueText = value => (typeof value === "number" ? numbers.format(value) : value);

export function sizeText(name) {
  const [places, emojiCount] = sizes[name];
  return text("size", { places, emoji_count: emojiCount });
}

/** Format a duration as 9:05, or as 1:09:05 if it is an hour or longer. */
export function clockText(ms) {
  const seconds = Math.floor(ms / 1_000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const inTwoDigits = number => `${number % 60}`.padStart(2, "0");
  if (!hours) return `${minutes}:${inTwoDigits(seconds)}`;
  return `${hours}:${inTwoDigits(minutes)}:${inTwoDigits(seconds)}`;
}

/** Format a Unix time in the device's time zone, with the weekday unless that is today. */
export function timeOfDayText(ms) {
  const date = new Date(ms);
  const weekday = date.getDay() === new Date().getDay() ? undefined : "long";
  const parts = { weekday, hour: "numeric", minute: "2-digit" };
  return date.toLocaleString(`${language}-u-nu-latn`, parts);
}

/** Format a Unix time in the device's time zone, without a day. */
export const hourText = ms =>
  new Date(ms).toLocaleString(`${language}-u-nu-latn`, { hour: "numeric", minute: "2-digit" });

const weekdays = new Intl.DateTimeFormat(language, { weekday: "narrow", timeZone: "UTC" });

/** The first letter of a weekday. Days are counted from 1970-01-01. */
export const dayText = day => weekdays.format(day * 86_400_000);

/** The score that players see: a rounded percentage. */
export const percentOf = (points, worth) => Math.round(points / worth.length);

export const pointsText = (points, worth) => `${percentOf(points, worth)}%`;

/** Format the score of one emoji. Rounded values get ≈, as they won't add up to 100%. */
export const worthText = (points, worth) =>
  (points % worth.length ? "≈" : "") + pointsText(points, worth);
