/** Reads an exported file back into records, by the rules in docs/guides/files.md. */

import { COLUMNS } from "../../../src/domain/standard-columns.ts";
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { loadParquet } from "../../../src/services/export/formats/load-encoder.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";

// Before any run, because loading takes real time.
await loadParquet();

export interface FileRow extends StoredRecord {
  readonly segmentId: number;
  readonly payloadKey: string | null;
}

interface ValueColumns {
  readonly value: unknown;
  readonly value_binary: string | null;
}

interface Line extends ValueColumns {
  readonly segment: number;
  readonly seq: number;
  readonly timestamp: string;
  readonly key: string | null;
  readonly key_binary: string | null;
  readonly headers: readonly (ValueColumns & { readonly name: string })[];
  readonly payload_key: string | null;
}

export function readRows(bytes: Uint8Array): FileRow[] {
  const lines = new TextDecoder().decode(bytes).trimEnd().split("\n");
  return lines.map((text) => {
    const line = JSON.parse(text) as Line;
    return {
      segmentId: line.segment,
      offset: line.seq,
      timestampMs: Date.parse(line.timestamp),
      key: bytesOf(line.key, line.key_binary),
      headers: line.headers.map(({ name, value, value_binary }) => ({ name, value: bytesOf(value, value_binary) })),
      body: bytesOf(line.value, line.value_binary),
      payloadKey: line.payload_key,
    };
  });
}

/** Reads one of a table's files. */
export async function readParquetRows(bytes: Uint8Array): Promise<FileRow[]> {
  const rows: FileRow[] = [];
  const either = (text: unknown, binary: unknown) =>
    typeof text === "string" ? utf8Encoder.encode(text) : binary instanceof Uint8Array ? new Uint8Array(binary) : null;
  const columns = await readParquetColumns(bytes);
  for (let at = 0; at < (columns.get(1)?.length ?? 0); at++) {
    const row = Object.fromEntries(COLUMNS.map((name, index) => [name, columns.get(index + 1)?.[at]]));
    rows.push({
      segmentId: Number(row.segment),
      offset: Number(row.seq),
      timestampMs: Number(row.timestamp) / 1000,
      key: either(row.key, row.key_binary),
      headers: (row.headers as Line["headers"]).map(({ name, value, value_binary }) => ({ name, value: either(value, value_binary) })),
      body: either(row.value, row.value_binary),
      payloadKey: row.payload_key as string | null,
    });
  }
  return rows;
}

/** An embedded JSON body gets its bytes back, because the simulated clients write JSON as `JSON.stringify` does. */
function bytesOf(value: unknown, base64: string | null): Uint8Array | null {
  if (base64 !== null) return Uint8Array.fromBase64(base64);
  return value === null ? null : utf8Encoder.encode(typeof value === "string" ? value : JSON.stringify(value));
}
