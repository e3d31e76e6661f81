/**
 * Offsets of the Durable Streams protocol, which are opaque to clients.
 *
 *     00000000000000000007      before record 7
 *     00000000000000000006_c3   before record 7, with a carry in hexadecimal (`text-carry.ts`); sorts between 6 and 7
 *
 * Requests may also use fewer digits, the zero token of other servers, a negative number for the start, and `now`. A read may
 * also start at the id of an event, which is an offset and a tag (`wire/event-id.ts`).
 */

import { OFFSET_MAX } from "../../../domain/limits.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { tagOffset } from "../../../services/streams/read-position.ts";
import type { ReadRequest } from "../../../services/streams/stream-service.ts";
import { EVENT_TAG_PATTERN, splitEventId } from "../../../wire/event-id.ts";
import { DURABLE_STREAMS_HEADERS } from "../../../wire/header-names.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { isValidCarry } from "../codec/text-carry.ts";
import { padOffset } from "./etag.ts";

const ZERO_TOKEN = "0000000000000000_0000000000000000";
const ISSUED = "[0-9]{1,20}|0{16}_0{16}|[0-9]{20}_([0-9a-f]{2}){1,3}";

export const ISSUED_OFFSET_PATTERN = `^(${ISSUED})$`;
export const READ_OFFSET_PATTERN = `^((${ISSUED})(${EVENT_TAG_PATTERN})?|-[0-9]{1,20}|now)$`;
export const EXPECTED_OFFSET_PATTERN = `^(${ISSUED}|-1)$`;
export const ISSUED_OFFSET = new RegExp(ISSUED_OFFSET_PATTERN);

export interface Position<From extends ReadRequest["from"] = ReadRequest["from"]> {
  readonly from: From;
  readonly carry: Uint8Array;
}

export function formatOffset(next: number, carry: Uint8Array): string {
  return carry.length === 0 ? padOffset(next) : `${padOffset(next - 1)}_${carry.toHex()}`;
}

/** Parses a text that matches `READ_OFFSET_PATTERN`. Throws as `parseIssuedOffset`. */
export function parseReadOffset(text: string): Position {
  if (text === "now") return { from: "tail", carry: EMPTY_BYTES };
  return text.startsWith("-") ? { from: "start", carry: EMPTY_BYTES } : parseEventId("parameter", "offset", text);
}

/** Returns the tail that a text of `EXPECTED_OFFSET_PATTERN` names. A writer that has read nothing is still at -1. */
export function parseExpectedOffset(text: string): bigint {
  return text === "-1" ? 0n : BigInt(parseIssuedOffset("header", DURABLE_STREAMS_HEADERS.expectedOffset, text).from);
}

/** Parses the id of the last event that a browser received. Throws `bad_request` if it is not one. */
export function parseLastEventId(text: string): Position {
  if (!ISSUED_OFFSET.test(splitEventId(text).position))
    throw invalidField("header", "last-event-id", "the id of an event that this server sent", text);
  return parseEventId("header", "last-event-id", text);
}

function parseEventId(part: "header" | "parameter", name: string, text: string): Position {
  const { position, streamId } = splitEventId(text);
  const { from, carry } = parseIssuedOffset(part, name, position);
  return { from: tagOffset(from, streamId), carry };
}

/** Parses a text that matches `ISSUED_OFFSET_PATTERN`. Throws `bad_request` if this server cannot have issued it. */
export function parseIssuedOffset(part: "header" | "parameter", name: string, text: string): Position<number> {
  if (text === ZERO_TOKEN) return { from: 0, carry: EMPTY_BYTES };
  const [digits, hex] = text.split("_");
  const carry = hex === undefined ? EMPTY_BYTES : Uint8Array.fromHex(hex);
  const from = Number(digits) + (hex === undefined ? 0 : 1);
  if (from > OFFSET_MAX) throw invalidField(part, name, `at most ${OFFSET_MAX}, the largest possible offset`, text);
  if (!isValidCarry(carry)) throw invalidField(part, name, "an offset that this server returned", text);
  return { from, carry };
}
