/** All that a relay knows about the chunks of Vercel's AI SDK. To the rest of it, values are any JSON. */
import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";

/**
 * Ends an answer that was stopped or replaced. After a plain end, a page with `sendAutomaticallyWhen` would send its request again, and so
 * run the tool that the user has just stopped.
 */
export const INTERRUPTED_CHUNK = JSON.stringify({ type: "finish", finishReason: "interrupted" });

export function errorChunk(errorText: string): string {
  return JSON.stringify({ type: "error", errorText });
}

/** A page reads nothing after such a chunk. */
export function isErrorChunk(text: string): boolean {
  return text.includes('"errorText"') && chunkOf(text)?.type === "error";
}

/** A message has an id only if the backend passes `generateMessageId`. Without one, a page cannot match a replay with the saved answer. */
export function startsMessageWithoutId(text: string): boolean {
  const chunk = chunkOf(text);
  return chunk?.type === "start" && !chunk.messageId;
}

function chunkOf(text: string): JsonObject | null {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : null;
  } catch {
    return null;
  }
}
