/** Converts validated header text to the values that the stream service takes. */
import type { ProducerStamp } from "../../../engine/records/tail-state.ts";
import { PicoError } from "../../../lib/errors.ts";
import { parseStrictU64 } from "../../../wire/integers.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { HeaderRecord } from "./exchange.ts";

const U64_DESCRIPTION = "a whole number from 0 to 2^64-1 in plain digits";

/** Parses a u64 header or parameter. Returns null if it is absent or empty. Throws `bad_request` if it is invalid. */
export function readU64(part: "header" | "parameter", name: string, text: string | undefined): bigint | null {
  if (text === undefined || text === "") return null;
  const value = parseStrictU64(text);
  if (value === null) throw invalidField(part, name, U64_DESCRIPTION, text);
  return value;
}

export interface ProducerHeaderNames {
  readonly producerId: string;
  readonly producerEpoch: string;
  readonly producerSeq: string;
}

/**
 * Parses the three producer headers, or returns null if all are absent. Throws `bad_request` if one is empty or missing, or if
 * a number exceeds `numberMax`.
 */
export function readProducer(headers: HeaderRecord, names: ProducerHeaderNames, numberMax: bigint): ProducerStamp | null {
  const producerId = headers[names.producerId];
  const epoch = headers[names.producerEpoch];
  const seq = headers[names.producerSeq];
  if (producerId === undefined && epoch === undefined && seq === undefined) return null;
  if (producerId === undefined || epoch === undefined || seq === undefined) {
    const missing = producerId === undefined ? names.producerId : epoch === undefined ? names.producerEpoch : names.producerSeq;
    throw new PicoError("bad_request", `header ${missing} is missing: send all three producer headers or none`, { what: missing });
  }
  if (producerId === "") throw invalidField("header", names.producerId, "a non-empty string", producerId);
  return {
    producerId,
    producerEpoch: readNumber(names.producerEpoch, epoch, numberMax),
    seq: readNumber(names.producerSeq, seq, numberMax),
  };
}

function readNumber(name: string, text: string, max: bigint): bigint {
  const value = parseStrictU64(text);
  if (value === null || value > max) throw invalidField("header", name, `a whole number from 0 to ${max} in plain digits`, text);
  return value;
}

/** Returns the bytes of a header value. The runtime delivers each byte as a character up to U+00FF. */
export function headerBytes(value: string): Uint8Array {
  return Uint8Array.from(Buffer.from(value, "latin1"));
}
