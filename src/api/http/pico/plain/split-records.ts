/** Builds the records of a body that is split, or whose fields hold keys or event times. One invalid record refuses the whole body. */
import { BATCH_RECORDS_MAX } from "../../../../domain/limits.ts";
import { type PackedRecords, RecordPacker } from "../../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../../engine/records/record.ts";
import type { Steps } from "../../../../lib/async/work-queue.ts";
import { utf8Decoder, utf8Encoder } from "../../../../lib/bytes.ts";
import { OPEN_BRACKET } from "../../../../lib/encoding/ascii.ts";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import { type FieldNames, type KeyAndTime, RecordFields } from "../../../../services/values/record-fields.ts";
import {
  findElements,
  findLines,
  findWholeValue,
  firstTokenOf,
  type IsKnownValid,
  type OnValue,
  type ValueFinder,
} from "../../codec/json-ranges.ts";
import type { Framing } from "./framing.ts";

/**
 * A body may have one record for this many bytes of the size limit. That limit follows the node's memory, as the objects of the records
 * must. A fixed one of `BATCH_RECORDS_MAX` would refuse the default batches of shippers, which bound only their bytes.
 */
const LIMIT_BYTES_PER_RECORD = 128;
/** The fields of a record are found in one step, which takes a few milliseconds for each MiB. */
const FIELDS_RECORD_BYTES_MAX = 4 * MIB;
/** Covers the lengths, the hash and the event time with which a record travels to another node. */
const RECORD_OVERHEAD_BYTES = 40;

const FINDERS: Readonly<Record<Framing, ValueFinder>> = { lines: findLines, elements: findElements, whole: findWholeValue };

export interface SplitOptions {
  readonly framing: Framing;
  /** The size limit of a request. */
  readonly bytesMax: number;
  /** Refuses a line that is an array, because that is probably a batch with the wrong content type. */
  readonly refusesArrayLines: boolean;
}

export interface RecordOptions extends SplitOptions {
  /** What the request's headers give to every record. */
  readonly shared: Omit<NewRecord, "body">;
  readonly fields: FieldNames | null;
  /** The bytes that the token's subject will add to every record. */
  readonly subjectBytes: number;
}

export function splitRecordsMax(bytesMax: number): number {
  return Math.max(BATCH_RECORDS_MAX, Math.floor(bytesMax / LIMIT_BYTES_PER_RECORD));
}

/** For records that have only a body. */
export function* packSplitRecords(body: Uint8Array, options: SplitOptions): Steps<PackedRecords> {
  const packer = new RecordPacker(body);
  yield* findRecords(body, options, (start, end) => {
    packer.copy(start, end);
    packer.endRecord();
  });
  return packer.finish();
}

/** The records share memory with `body`. */
export function* buildSplitRecords(body: Uint8Array, options: RecordOptions): Steps<NewRecord[]> {
  const { framing, shared, bytesMax, subjectBytes } = options;
  const { headers } = shared;
  const fields = options.fields === null ? null : new RecordFields(options.fields);
  const sharedBytes = headers.reduce((sum, { name, value }) => sum + name.length + (value?.length ?? 0), subjectBytes);
  const records: NewRecord[] = [];
  let sizeBytes = 0;
  let currentNumber = 0;
  const invalid = (problem: string) => invalidBody(`${nameOf(framing, currentNumber)} ${problem}`);
  /** The fields of the current line, if reading them has also shown that it is valid. */
  let readEarly: KeyAndTime | null = null;
  const isKnownValid: IsKnownValid = (start, end, number) => {
    currentNumber = number;
    const isRead = fields !== null && end - start <= FIELDS_RECORD_BYTES_MAX;
    readEarly = isRead ? fields.readIfValid(utf8Decoder.decode(body.subarray(start, end)), invalid) : null;
    return readEarly !== null;
  };
  const addRecord: OnValue = (start, end, number) => {
    currentNumber = number;
    const value = body.subarray(start, end);
    if (fields !== null && value.length > FIELDS_RECORD_BYTES_MAX) {
      const problem = `has ${value.length} bytes, and fields are read only from records of up to ${FIELDS_RECORD_BYTES_MAX}`;
      throw tooLarge(`${nameOf(framing, number)} ${problem}; send it alone, with Pico-Key or Pico-Event-Time`, FIELDS_RECORD_BYTES_MAX);
    }
    const found = readEarly ?? fields?.read(utf8Decoder.decode(value), invalid);
    const key = typeof found?.key === "string" ? utf8Encoder.encode(found.key) : shared.key;
    records.push({ key, headers, body: value, eventTimeMs: found?.eventTimeMs ?? shared.eventTimeMs });
    sizeBytes += value.length + (key?.length ?? 0) + sharedBytes + RECORD_OVERHEAD_BYTES;
    // Another node would refuse its part of a larger batch, after this one has stored the rest.
    if (sizeBytes > bytesMax && records.length > 1) {
      throw tooLarge(`with their keys and headers, the records have more than ${bytesMax} bytes; send fewer at a time`, bytesMax);
    }
  };
  yield* findRecords(body, options, addRecord, isKnownValid);
  return records;
}

function findRecords(
  body: Uint8Array,
  { framing, bytesMax, refusesArrayLines }: SplitOptions,
  onValue: OnValue,
  isKnownValid?: IsKnownValid,
): Steps<void> {
  const countMax = splitRecordsMax(bytesMax);
  let count = 0;
  const checkRecord: OnValue = (start, end, number) => {
    count += 1;
    if (count > countMax) {
      const unit = framing === "lines" ? "lines" : "values";
      throw tooLarge(`body has more than ${countMax} ${unit}, the limit per request; send fewer at a time`, countMax);
    }
    if (refusesArrayLines && firstTokenOf(body, start) === OPEN_BRACKET) {
      const remedy = "to store its elements, send it as application/json with ?split=true; to store each line as it is, add ?split=true";
      throw invalidBody(`line ${number} is a JSON array, and not one event; ${remedy}`);
    }
    onValue(start, end, number);
  };
  return FINDERS[framing](body, checkRecord, isKnownValid);
}

function nameOf(framing: Framing, number: number): string {
  if (framing === "whole") return "body";
  return `${framing === "lines" ? "line" : "value"} ${number}`;
}

function tooLarge(message: string, limit: number): PicoError {
  return new PicoError("payload_too_large", message, { limit });
}
