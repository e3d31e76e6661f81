/**
 * Compares two exported files by their records. The same records give other bytes in another release, or after the content type has
 * changed, so this reads only what every layout has: the offset, the time, the key and the body of each.
 */
import { utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import type { FileFormat } from "../../../metadata/commands/file-commands.ts";
import { loadParquet } from "./load-encoder.ts";

const LINE_BREAK = 0x0a;

interface Line {
  readonly seq: number;
  readonly timestamp: string;
  readonly key: string | null;
  readonly key_binary: string | null;
  readonly value: unknown;
  readonly value_binary: string | null;
}

/**
 * Whether `found` has each record of `expected`, and none from the offset `to` on. It may have others below that, which a trim or
 * compaction has removed since. Returns false if it cannot be read.
 */
export async function holdsSameRecords(format: FileFormat, found: Uint8Array, expected: Uint8Array, to: number): Promise<boolean> {
  const read = format === "jsonl" ? fingerprintLines : fingerprintRows;
  const foundRecords = await read(found).catch(() => null);
  if (foundRecords === null || foundRecords.keys().some((offset) => !(offset < to))) return false;
  return (await read(expected)).entries().every(([offset, fingerprint]) => foundRecords.get(offset) === fingerprint);
}

async function fingerprintRows(bytes: Uint8Array): Promise<Map<number, bigint>> {
  const { readRecords } = await loadParquet();
  const fingerprints = new Map<number, bigint>();
  for await (const records of readRecords(bytes)) {
    for (const { offset, timestampMs, key, body } of records) fingerprints.set(offset, fingerprintOf(timestampMs, key, body));
  }
  return fingerprints;
}

async function fingerprintLines(bytes: Uint8Array): Promise<Map<number, bigint>> {
  const fingerprints = new Map<number, bigint>();
  for (let start = 0; start < bytes.length; ) {
    const end = bytes.indexOf(LINE_BREAK, start);
    if (end < 0) throw new SyntaxError("the last line is cut off");
    const line: Line = JSON.parse(utf8Decoder.decode(bytes.subarray(start, end)));
    const key = line.key_binary === null ? textOrNull(line.key) : Uint8Array.fromBase64(line.key_binary);
    fingerprints.set(line.seq, fingerprintOf(Date.parse(line.timestamp), key, bodyOf(line)));
    start = end + 1;
  }
  return fingerprints;
}

/** Parsing has lost the spelling of a JSON value, so a body that is JSON gets one spelling, whichever column holds it. */
function bodyOf({ value, value_binary: binary }: Line): Uint8Array | null {
  if (binary === null && typeof value !== "string") return textOrNull(value === null ? null : JSON.stringify(value));
  const bytes = binary === null ? utf8Encoder.encode(String(value)) : Uint8Array.fromBase64(binary);
  try {
    return utf8Encoder.encode(JSON.stringify(JSON.parse(utf8Decoder.decode(bytes))));
  } catch {
    return bytes;
  }
}

function textOrNull(text: string | null): Uint8Array | null {
  return text === null ? null : utf8Encoder.encode(text);
}

function fingerprintOf(timestampMs: number, key: Uint8Array | null, body: Uint8Array | null): bigint {
  return Bun.hash.wyhash(body ?? "", Bun.hash.wyhash(key ?? "", BigInt(timestampMs)));
}
