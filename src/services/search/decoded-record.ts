/** Gives a filter what a record's schemas make of it. */
import type { EncodedRecord, RecordDecoder } from "../schemas/record-decoder.ts";
import type { FilteredRecord } from "./record-filter.ts";

export interface DecodedForFilter extends FilteredRecord {
  readonly hasDecodingProblem: boolean;
  /** The size of the JSON that was written for the body. */
  readonly decodedBytes: number;
}

/** The decoder must have loaded the record. A key or body that it does not decode stays as it is. */
export function decodeForFilter(record: EncodedRecord, decoder: RecordDecoder | null, needsTypes: boolean): DecodedForFilter {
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
    decodedBytes: (body?.json?.length ?? 0) + (withTypes?.json?.length ?? 0),
  };
}
