/** Gives a filter what a record's schemas make of it. */
import { decodeUtf8 } from "../../lib/bytes.ts";
import { isJson } from "../../lib/encoding/json-text.ts";
import { MIB } from "../../lib/units.ts";
import { type EncodedRecord, hasHeaderFrame } from "../schemas/record-decoder.ts";
import type { RecordPart } from "../schemas/schema.ts";
import type { FilteredRecord } from "./record-filter.ts";

/** Parsing cannot pause, so a larger key or body is taken to be binary. */
const PARSED_BYTES_MAX = MIB;

export interface DecodedPart {
  readonly json?: Uint8Array | undefined;
  readonly hidesText?: boolean | undefined;
  readonly problem?: string | undefined;
}

/** A `RecordDecoder`, or what a node has sent of its results. */
export interface PartDecoder {
  decode(record: EncodedRecord, part: RecordPart, naming?: "fullAndShort"): DecodedPart | null;
}

export interface DecodedForFilter extends FilteredRecord {
  readonly hasDecodingProblem: boolean;
  /** Whether the part has its frame in a header, and is still binary because nothing has decoded it. */
  readonly isKeyFramedByHeader: boolean;
  readonly isBodyFramedByHeader: boolean;
  /** The size of the JSON that was written for the body. */
  readonly decodedBytes: number;
}

/** The decoder must have loaded the record. A key or body that it does not decode stays as it is. */
export function decodeForFilter(record: EncodedRecord, decoder: PartDecoder | null, needsTypes: boolean): DecodedForFilter {
  const key = decoder?.decode(record, "key");
  const body = decoder?.decode(record, "body");
  const withTypes = needsTypes ? decoder?.decode(record, "body", "fullAndShort") : null;
  return {
    key: key?.json ?? record.key,
    headers: record.headers,
    body: body?.json ?? record.body,
    hiddenKey: key?.hidesText ? record.key : null,
    hiddenBody: body?.hidesText ? record.body : null,
    bodyWithTypes: withTypes?.json,
    isDecoded: body?.json !== undefined,
    hasDecodingProblem: (body?.problem ?? withTypes?.problem ?? key?.problem) !== undefined,
    isKeyFramedByHeader: !key && isFramedByHeader(record, "key"),
    isBodyFramedByHeader: !body && isFramedByHeader(record, "body"),
    decodedBytes: (body?.json?.length ?? 0) + (withTypes?.json?.length ?? 0),
  };
}

/** A part with a JSON Schema is plain JSON if its frame is in a header, and can be searched as it is. */
function isFramedByHeader(record: EncodedRecord, part: RecordPart): boolean {
  const bytes = record[part];
  if (bytes === null || !hasHeaderFrame(record, part)) return false;
  return bytes.length > PARSED_BYTES_MAX || !isJson(decodeUtf8(bytes) ?? "");
}
