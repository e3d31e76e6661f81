/** Reads times that no column takes, but that can mean only one thing because they start with the year. */
import { parseTime } from "./column-values.ts";

/** The parts are a year, a month, a day, an hour, minutes, seconds, and a zone. */
const WITH_SEPARATORS = /^([12]\d{3})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?)(?::(\d\d)(?::(\d\d(?:[.,]\d+)?))?)? ?([a-z+-].{0,40})?)?$/i;
const WITHOUT_SEPARATORS = /^([12]\d{3})(\d\d)(\d\d)(?:T(\d\d)(?:(\d\d)(\d\d(?:[.,]\d+)?)?)?([a-z+-].{0,40})?)?$/i;
const YEAR_OR_MONTH = /^([12]\d{3})(?:[-/](\d\d))?$/;
/** Names such as CST, IST and BST are left out, because several zones have them. */
const ZONE_OFFSETS: ReadonlyMap<string, string> = new Map([
  ["PST", "-08"],
  ["PDT", "-07"],
  ["MST", "-07"],
  ["MDT", "-06"],
  ["EST", "-05"],
  ["EDT", "-04"],
  ["WET", "+00"],
  ["WEST", "+01"],
  ["CET", "+01"],
  ["CEST", "+02"],
  ["EET", "+02"],
  ["EEST", "+03"],
  ["JST", "+09"],
  ["KST", "+09"],
]);

/** Like `parseTime`, and also takes `2030/1/31 9:00`, `2030-01-31T12`, `20300131T120000Z` and `2030-01`. What is left out is at its start. */
export function parseLooseTime(text: string): bigint | null {
  return parseTime(text) ?? parseParts(text);
}

function parseParts(text: string): bigint | null {
  const match = WITH_SEPARATORS.exec(text) ?? WITHOUT_SEPARATORS.exec(text) ?? YEAR_OR_MONTH.exec(text);
  if (match === null) return null;
  const [, year, month = "1", day = "1", hour = "0", minutes = "00", seconds = "00", zone = "Z"] = match;
  const date = `${year}-${month.padStart(2, "0")}-${day.padStart(2, "0")}`;
  return parseTime(`${date}T${hour.padStart(2, "0")}:${minutes}:${seconds}${ZONE_OFFSETS.get(zone) ?? zone}`);
}
