/**
 * Compares two exported files by their records. The same records give other bytes in another release, or after the content type has
 * changed, so this reads only what every layout has: the offset, the time, the key and the body of each.
 */

import { decodeUtf8, utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { isJson, membersOf, toJsonLine, unquote } from "../../../lib/encoding/json-text.ts";
import type { FileFormat } from "../../../metadata/commands/file-commands.ts";
import { findJsonExcess } from "../../../wire/bounded-json.ts";
import { loadParquet } from "./load-encoder.ts";

const LINE_BREAK = 0x0a;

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
    const line = utf8Decoder.decode(bytes.subarray(start, end));
    if (!isJson(line)) throw new SyntaxError("a line is not JSON");
    const members = membersOf(line);
    const read = (name: string) => JSON.parse(members.get(name) ?? "");
    const key = read("key_binary") === null ? textOrNull(read("key")) : Uint8Array.fromBase64(read("key_binary"));
    const body = bodyOf(members.get("value") ?? "null", read("value_binary"));
    fingerprints.set(read("seq"), fingerprintOf(Date.parse(read("timestamp")), key, body));
    start = end + 1;
  }
  return fingerprints;
}

/** A body that is JSON gets one spelling, whichever column holds it. One that is too large to parse only loses its line breaks. */
function bodyOf(value: string, binary: string | null): Uint8Array | null {
  if (binary === null && value === "null") return null;
  const bytes = binary === null ? utf8Encoder.encode(unquote(value)) : Uint8Array.fromBase64(binary);
  const text = decodeUtf8(bytes);
  if (text === null || !isJson(text)) return bytes;
  return utf8Encoder.encode(findJsonExcess(text) === null ? JSON.stringify(JSON.parse(text)) : toJsonLine(text));
}

function textOrNull(text: string | null): Uint8Array | null {
  return text === null ? null : utf8Encoder.encode(text);
}

function fingerprintOf(timestampMs: number, key: Uint8Array | null, body: Uint8Array | null): bigint {
  return Bun.hash.wyhash(body ?? "", Bun.hash.wyhash(key ?? "", BigInt(timestampMs)));
}
