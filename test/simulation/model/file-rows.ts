/** Reads an exported JSON Lines file back into records, by the rules in docs/guides/files.md. */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";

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

/** An embedded JSON body gets its bytes back, because the simulated clients write JSON as `JSON.stringify` does. */
function bytesOf(value: unknown, base64: string | null): Uint8Array | null {
  if (base64 !== null) return Uint8Array.fromBase64(base64);
  return value === null ? null : utf8Encoder.encode(typeof value === "string" ? value : JSON.stringify(value));
}
