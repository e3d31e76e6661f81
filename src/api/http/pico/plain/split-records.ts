/** Builds the records of a body that is split, or whose fields hold keys or event times. One invalid record refuses the whole body. */
import { BATCH_RECORDS_MAX } from "../../../../domain/limits.ts";
import { type PackedRecords, RecordPacker } from "../../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../../engine/records/record.ts";
import type { Steps } from "../../../../lib/async/work-queue.ts";
import { utf8Decoder, utf8Encoder } from "../../../../lib/bytes.ts";
import { CARRIAGE_RETURN, LINE_FEED, OPEN_BRACE, OPEN_BRACKET, SPACE } from "../../../../lib/encoding/ascii.ts";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import type { EventTimeCheck } from "../../../../services/streams/event-time-rules.ts";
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

const LINE_BREAKS = [LINE_FEED, CARRIAGE_RETURN] as const;
const FINDERS: Readonly<Record<Framing, ValueFinder>> = { lines: findLines, elements: findElements, whole: findWholeValue };

export interface SplitOptions {
  readonly framing: Framing;
  /** The size limit of a request. */
  readonly bytesMax: number;
  /** Refuses a line that is an array, because that is probably a batch with the wrong content type. */
  readonly refusesArrayLines: boolean;
  /** Refuses any value but an object, because all typed columns of its row would be null. */
  readonly takesOnlyObjects: boolean;
  /** Makes each record one line with its line feed. Durable Streams joins the records of any stream but one of JSON without a separator. */
  readonly endsLines: boolean;
}

export interface RecordOptions extends SplitOptions {
  /** What the request's headers give to every record. */
  readonly shared: Omit<NewRecord, "body">;
  readonly fields: FieldNames | null;
  readonly checkTime: EventTimeCheck;
  /** The bytes that the token's subject will add to every record. */
  readonly subjectBytes: number;
}

export function splitRecordsMax(bytesMax: number): number {
  return Math.max(BATCH_RECORDS_MAX, Math.floor(bytesMax / LIMIT_BYTES_PER_RECORD));
}

/** The packer works in place, and values in a row leave it no room for line feeds. */
export function canPack({ framing, endsLines }: SplitOptions): boolean {
  return framing === "lines" || !endsLines;
}

/** For records that have only a body. `canPack` must be true. */
export function* packSplitRecords(body: Uint8Array, options: SplitOptions): Steps<PackedRecords> {
  const { endsLines } = options;
  // The last line may lack its line feed.
  const packer = new RecordPacker(body, endsLines ? 1 : 0);
  yield* findRecords(body, options, (start, end) => {
    packer.copy(start, end);
    if (endsLines) packer.put(LINE_FEED);
    packer.endRecord();
  });
  return packer.finish();
}

/** The records may share memory with `body`. */
export function* buildSplitRecords(body: Uint8Array, options: RecordOptions): Steps<NewRecord[]> {
  const { framing, endsLines, shared, bytesMax, checkTime, subjectBytes } = options;
  const { headers } = shared;
  const fields = options.fields === null ? null : new RecordFields(options.fields);
  const sharedBytes = headers.reduce((sum, { name, value }) => sum + name.length + (value?.length ?? 0), subjectBytes);
  const records: NewRecord[] = [];
  let sizeBytes = 0;
  let currentNumber = 0;
  const currentName = () => nameOf(framing, currentNumber);
  const invalid = (problem: string) => invalidBody(`${currentName()} ${problem}`);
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
    const value = endsLines ? toLine(body, start, end, framing) : body.subarray(start, end);
    if (fields !== null && end - start > FIELDS_RECORD_BYTES_MAX) {
      const problem = `has ${end - start} bytes, and fields are read only from records of up to ${FIELDS_RECORD_BYTES_MAX}`;
      throw tooLarge(`${nameOf(framing, number)} ${problem}; send it alone, with Pico-Key or Pico-Event-Time`, FIELDS_RECORD_BYTES_MAX);
    }
    const found = readEarly ?? fields?.read(utf8Decoder.decode(value), invalid);
    if (found?.eventTimeMs !== undefined) checkTime(found.eventTimeMs, currentName);
    const key = typeof found?.key === "string" ? utf8Encoder.encode(found.key) : shared.key;
    records.push({ key, headers, body: value, eventTimeMs: found?.eventTimeMs ?? shared.eventTimeMs });
    sizeBytes += value.length + (key?.length ?? 0) + sharedBytes + RECORD_OVERHEAD_BYTES;
    // Another node would refuse its part of a larger batch, after this one has stored the rest.
    if (sizeBytes > bytesMax && records.length > 1) {
      const problem = `with their keys and headers, the records have more than ${bytesMax} bytes up to ${currentName()}`;
      throw tooLarge(`${problem}; send fewer at a time`, bytesMax);
    }
  };
  yield* findRecords(body, options, addRecord, isKnownValid);
  return records;
}

/** Returns the value as one line, with its line feed. JSON has line breaks only between tokens, where a space means the same. */
function toLine(body: Uint8Array, start: number, end: number, framing: Framing): Uint8Array {
  if (framing === "lines" && body[end] === LINE_FEED) return body.subarray(start, end + 1);
  const line = new Uint8Array(end - start + 1);
  line.set(body.subarray(start, end));
  for (const lineBreak of LINE_BREAKS) {
    for (let at = line.indexOf(lineBreak); at >= 0; at = line.indexOf(lineBreak, at)) line[at] = SPACE;
  }
  line[end - start] = LINE_FEED;
  return line;
}

function findRecords(
  body: Uint8Array,
  { framing, bytesMax, refusesArrayLines, takesOnlyObjects }: SplitOptions,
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
      const remedy = "to store its elements, send it as application/json with ?split=true";
      const alternative = takesOnlyObjects ? "" : "; to store each line as it is, add ?split=true";
      throw invalidBody(`line ${number} is a JSON array, and not one event; ${remedy}${alternative}`);
    }
    if (takesOnlyObjects && firstTokenOf(body, start) !== OPEN_BRACE) {
      const remedy = "send objects, and check that they are not encoded as JSON twice";
      throw invalidBody(`${nameOf(framing, number)} is not a JSON object, so it would leave all typed columns null; ${remedy}`);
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
