/** Reads what people type into a field as they mean it. Each function takes the field. */

/** A number whose thousands are all grouped with the same mark, as the dashboard shows it or as another locale does. */
const GROUPED_DIGITS = /^\d{1,3}([,.'_\s])\d{3}(?:\1\d{3})*$/;

/** Drops the spaces that copying brings along. Double quotes keep them, for a name or key that really has some. */
export function typedText({ value }) {
  const text = value.trim();
  return /^".*"$/s.test(text) ? text.slice(1, -1) : text;
}

/** Returns a whole number, or null for an empty field. */
export function typedCount({ value }) {
  const text = value.trim();
  if (text === "") return null;
  // "1.000" is a thousand to some, and one to others.
  const isGrouped = GROUPED_DIGITS.test(text) && !/^\d+\.\d+$/.test(text) && !text.startsWith("0");
  const digits = isGrouped ? text.replace(/\D/g, "") : text;
  if (!/^\d+$/.test(digits)) throw new Error(`"${text}" is not a whole number. Enter one such as 1000 or 1,000.`);
  if (!Number.isSafeInteger(Number(digits))) throw new Error(`${text} is too large. Enter a smaller number.`);
  return Number(digits);
}

/** Splits at commas and line breaks. An item in double quotes may have commas. */
export function typedList({ value }) {
  const items = value.match(/[^\S\n]*"[^"\n]*"[^\S\n]*(?=[,\n]|$)|[^,\n]+/g) ?? [];
  return items.map((item) => typedText({ value: item })).filter((item) => item !== "");
}
