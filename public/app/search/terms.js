/** Turns what was typed into a search's fields, or is in its link, into the parameters of the request. */
import { formatInstant } from "../format.js";
import { typedText } from "../typed-values.js";

/** Tells a condition from a text. The node parses it. */
const CONDITION = /^\s*(\.\S|\[\d+\][.\s=]).*[=<>~]/;
/** Of these operators, the node knows only `in`. It explains the others. */
const CONDITION_WITH_WORD = /^\s*(\.[^\s"]|\."[^"]*"|\[\d+\])\S*\s+(not\s+)?(in|between|like|contains)\b\s*\S/i;
/** A name, which may be in double quotes, and then perhaps `:` or `=` and a value. */
const HEADER = /^\s*("[^"]*"|[^:=]*)\s*(?:([:=])(.*))?$/s;
/** The node's clock is known only to a few seconds. */
const CLOCK_TOLERANCE_MS = 60_000;

export const isCondition = (text) => CONDITION.test(text) || CONDITION_WITH_WORD.test(text);

/** Returns null if there is nothing to match. Throws if no record could match. */
export function readTerms({ text, key, header }) {
  if (text + key + header === "") return null;
  return {
    key: readText(key, "key"),
    header: header === "" ? "" : readHeader(header),
    ...(isCondition(text) ? { where: text } : { text: readText(text, "filter") }),
  };
}

function readText(value, noun) {
  const text = typedText({ value });
  if (text === "" && value !== "") throw new Error(`The ${noun} has nothing between its quotes. Enter some text, or leave it empty.`);
  return text;
}

function readHeader(typed) {
  const [, typedName, separator, value] = HEADER.exec(typed);
  const name = typedText({ value: typedName });
  if (name === "") throw new Error(`The header ${typed} has no name. Enter a name, or name: value.`);
  if (name.includes("=")) throw new Error(`A search cannot match the header name ${name}, because it has =. Enter it as the filter.`);
  return separator === undefined ? name : `${name}=${typedText({ value })}`;
}

/** Returns how a key is read if its quotes may have been meant as part of it, as in a key that is a JSON string, or else null. */
export function explainKey(typed) {
  return explainQuotes(typed, "key");
}

/** Returns how a header is read if its colon may have been meant as part of the name, or its quotes as part of the value, or else null. */
export function explainHeader(typed) {
  const [, name, separator, value = ""] = HEADER.exec(typed);
  if (separator !== ":" || !/^\S/.test(value) || name.startsWith('"')) return explainQuotes(value, "value");
  const colon = `This looks for the header ${name} with the value ${typedText({ value })}. Put a name that has a colon in double quotes.`;
  return [colon, explainQuotes(value, "value")].filter(Boolean).join(" ");
}

function explainQuotes(value, noun) {
  const typed = value.trim();
  const text = typedText({ value });
  // Quotes around spaces, or around other quotes, are there on purpose.
  if (text === typed || text === "" || typedText({ value: text }) !== text) return null;
  return `This looks for the ${noun} ${text}, without quotes. If the quotes are part of it, enter "${typed}".`;
}

/** Returns the time of a link in Unix milliseconds, or NaN if it is none. The page writes RFC 3339, and other programs may give a Unix time. */
export function parseTime(text) {
  const unitMs = /^\d{10}$/.test(text) ? 1000 : 1;
  const ms = /^\d{5,}$/.test(text) ? Number(text) * unitMs : /^\d{4}\b/.test(text) ? Date.parse(text) : Number.NaN;
  return new Date(ms).getUTCFullYear() < 9999 ? Math.max(0, ms) : Number.NaN;
}

/** Returns null if the range has no bounds. Throws if no record could be in it. Unlike the node's parameter, `until` is inclusive. */
export function readRange({ since, until }, nowMs) {
  if (since + until === "") return null;
  const [sinceMs, untilMs] = [readTime(since, "Since"), readTime(until, "Until")];
  const endMs = untilMs === null ? null : endOf(untilMs);
  if (sinceMs !== null && endMs !== null && sinceMs >= endMs) {
    const times = `Since (${formatInstant(sinceMs)}) is after Until (${formatInstant(untilMs)})`;
    throw new Error(`${times}, so no record can match. Change one of them.`);
  }
  if (sinceMs !== null && sinceMs > nowMs + CLOCK_TOLERANCE_MS) {
    throw new Error(`Since (${formatInstant(sinceMs)}) is in the future, so no record can match. Enter an earlier time.`);
  }
  const format = (ms) => (ms === null ? "" : new Date(ms).toISOString());
  return { since: format(sinceMs), until: format(endMs) };
}

/** A row shows its time in whole seconds, so such a time stands for all of that second. */
function endOf(ms) {
  return ms + (ms % 1000 === 0 ? 1000 : 1);
}

function readTime(text, label) {
  if (text === "") return null;
  const ms = parseTime(text);
  if (Number.isNaN(ms)) throw new Error(`The link has "${text}" for ${label}, which is not a time. Enter one, and search again.`);
  return ms;
}
