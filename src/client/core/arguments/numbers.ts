/** The errors for an argument that must be a number or a time. A string such as `"5m"`, or `"5000"` from the environment, is the usual mistake. */
import { describeValue, invalidInput } from "./input.ts";

const SHOWN_CHARACTERS_MAX = 20;

/** Shows a number as it is and a short string in quotes. Of any other value, it names only the kind. */
export function showNumber(value: unknown): string {
  if (typeof value === "number") return String(value);
  return typeof value === "string" && value.length <= SHOWN_CHARACTERS_MAX ? JSON.stringify(value) : describeValue(value);
}

export function notMilliseconds(subject: string, value: unknown): string {
  return `${subject} is ${showNumber(value)}; pass a number of milliseconds, such as 300000 for 5 minutes`;
}

/** Returns the error for an option. `expected` describes the valid numbers. The name of a duration ends in `Ms`. */
export function invalidNumber(option: string, value: unknown, expected: string): Error {
  const isDuration = option.endsWith("Ms") && typeof value !== "number";
  return invalidInput(isDuration ? notMilliseconds(option, value) : `invalid ${option} ${showNumber(value)}: expected ${expected}`);
}

/** A timeout may be digits in a string, as an environment variable has them. With any other string, its timer would fire immediately. */
export function checkTimeout(option: string, value: unknown): void {
  if (value !== undefined && Number.isNaN(Number(value))) throw invalidInput(notMilliseconds(option, value));
}

export function isIntegerIn(value: number, min: number, max = Number.POSITIVE_INFINITY): boolean {
  return Number.isSafeInteger(value) && value >= min && value <= max;
}

/** Converts an option that is a time. Throws `bad_request`. */
export function toUnixMs(name: string, time: Date | number): number {
  const timeMs = time instanceof Date ? time.getTime() : time;
  if (Number.isFinite(timeMs) && timeMs >= 0) return Math.floor(timeMs);
  throw invalidInput(`the option ${name} is ${describeValue(time)}; pass a Date or Unix milliseconds`);
}
