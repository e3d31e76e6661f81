/** JSON values of unknown shape, for both the server and the client. */

export type JsonObject = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns null if the text is not a JSON object. */
export function tryParseObject(text: string): JsonObject | null {
  const value = tryParseJson(text);
  return isObject(value) ? value : null;
}
