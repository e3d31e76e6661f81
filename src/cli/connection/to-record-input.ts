import type { PicoHeaderInput, PicoRecordInput } from "../../client/pico/record-input.ts";

/** Returns the body alone if the record has nothing else, because the client checks that several times faster than an object. */
export function toRecordInput(
  body: Uint8Array | null,
  key: Uint8Array | string | null,
  headers: readonly PicoHeaderInput[],
  eventTime: Date | null = null,
): PicoRecordInput {
  if (eventTime !== null) return { key, headers, body, eventTimeMs: eventTime };
  return body !== null && key === null && headers.length === 0 ? body : { key, headers, body };
}
