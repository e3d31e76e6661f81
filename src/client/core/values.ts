/** Reads the JSON values of responses, for both protocol clients. */
import { malformed } from "./stream-error.ts";

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw malformed("the response is not valid JSON", error);
  }
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function readInteger(item: Readonly<Record<string, unknown>>, name: string): number {
  const value = item[name];
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformed(`${name} is not a non-negative integer below 2^53`);
}

/** Like `readInteger`, but returns null for a member that is null or absent. */
export function readOptionalInteger(item: Readonly<Record<string, unknown>>, name: string): number | null {
  return (item[name] ?? null) === null ? null : readInteger(item, name);
}
