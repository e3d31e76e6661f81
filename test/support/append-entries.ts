/** Builds the body of `POST /_sys/append`. */
import type { NewRecord } from "../../src/engine/records/record.ts";
import { ByteWriter } from "../../src/lib/bytes.ts";
import { type EntryTerms, MANY_APPENDS_VERSION, writeAppendEntry } from "../../src/wire/many-streams.ts";
import { encodePicoNewRecord } from "../../src/wire/pico-binary-batch.ts";

export interface TestEntry extends EntryTerms {
  readonly path: string;
  readonly records: readonly NewRecord[];
}

export function encodeAppendEntries(entries: readonly TestEntry[]): Uint8Array<ArrayBuffer> {
  const out = new ByteWriter();
  out.u8(MANY_APPENDS_VERSION);
  for (const entry of entries) writeAppendEntry(out, entry.path, entry.records.map(encodePicoNewRecord), entry);
  return new Uint8Array(out.written());
}
