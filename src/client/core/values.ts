/** Reads the JSON values of responses, for both protocol clients. */

import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";
import { malformed } from "./errors/stream-error.ts";

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw malformed("the response is not valid JSON", error);
  }
}

export function readText(item: JsonObject, name: string): string {
  const value = item[name];
  if (typeof value === "string") return value;
  throw malformed(`${name} is not a string`);
}

export function readInteger(item: JsonObject, name: string): number {
  const value = item[name];
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformed(`${name} is not a non-negative integer below 2^53`);
}

/** Like `readInteger`, but returns null for a member that is null or absent. */
export function readOptionalInteger(item: JsonObject, name: string): number | null {
  return (item[name] ?? null) === null ? null : readInteger(item, name);
}

export function readObjects(item: JsonObject, name: string): readonly JsonObject[] {
  const list = item[name];
  if (Array.isArray(list) && list.every(isObject)) return list;
  throw malformed(`${name} is not an array of objects`);
}
