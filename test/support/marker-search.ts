/**
 * Finds the markers of records in stored bytes. It knows none of the formats that hold records, so it also finds a record that no index
 * leads to, or that is left in a reused file. It looks inside every zstd frame, which is how the blocks of data objects and the pages of
 * Parquet files are compressed, and inside every Kafka batch that its producer has compressed. It also decodes base64.
 */
import { ATTRIBUTES_AT, COMPRESSION_MASK, LEADER_EPOCH_AT, LENGTH_AT, RECORDS_AT } from "../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS } from "../../src/engine/kafka-batch/compression.ts";
import { endOfZstdFrame, zstdInputOf } from "../../src/lib/encoding/zstd-frame.ts";
import { decompressNow } from "../api/kafka/support/batches.ts";

const NUMBER_DIGITS = 6;
const CHECKSUM_DIGITS = 5;
const MARKER_PATTERN = /mark-(\d{6})\d{5}/g;
/** The start of a marker in base64, with the group of four characters in which it begins. It can begin at each of the group's three bytes. */
const BASE64_PATTERN = /(?:bWFyay|[\w+/-]{2}1hcmst|[\w+/-]{3}tYXJrL)[\w+/-]{16}/g;
const ZSTD_MAGIC = Buffer.of(0x28, 0xb5, 0x2f, 0xfd);
/** The leader epoch and the magic number of a stored Kafka batch. */
const KAFKA_BATCH_SIGNATURE = Buffer.of(0xff, 0xff, 0xff, 0xff, 2);
const BATCH_BYTES_MAX = 2 ** 24;

/**
 * A text that occurs in one record and nowhere else. It is short, so that a file's truncated statistics still have all of it. It ends in a
 * checksum, because the literals of a compressed block can look like another marker.
 */
export function markerOf(recordNumber: number): string {
  const digits = String(recordNumber).padStart(NUMBER_DIGITS, "0");
  return `mark-${digits}${String(Bun.hash.crc32(digits)).padStart(CHECKSUM_DIGITS, "0").slice(-CHECKSUM_DIGITS)}`;
}

export function findMarkers(bytes: Uint8Array): Set<string> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const markers = new Set<string>();
  const plain = buffer.toString("latin1");
  const decoded = Array.from(plain.matchAll(BASE64_PATTERN), ([encoded]) => Buffer.from(encoded, "base64").toString("latin1"));
  for (const searched of [plain, ...decoded]) {
    for (const [text, digits] of searched.matchAll(MARKER_PATTERN)) if (text === markerOf(Number(digits))) markers.add(text);
  }
  for (const content of [...zstdContentsOf(buffer), ...kafkaContentsOf(buffer)]) {
    for (const marker of findMarkers(content)) markers.add(marker);
  }
  return markers;
}

function* zstdContentsOf(buffer: Buffer): Generator<Uint8Array> {
  const input = zstdInputOf(buffer);
  for (const start of positionsOf(ZSTD_MAGIC, buffer)) {
    const frame = buffer.subarray(start, endOfZstdFrame(input, start) ?? start);
    yield unlessMalformed(() => Bun.zstdDecompressSync(frame));
  }
}

function* kafkaContentsOf(buffer: Buffer): Generator<Uint8Array> {
  for (const position of positionsOf(KAFKA_BATCH_SIGNATURE, buffer)) {
    const batch = buffer.subarray(position - LEADER_EPOCH_AT);
    if (position < LEADER_EPOCH_AT || batch.length <= RECORDS_AT) continue;
    const compression = COMPRESSIONS[batch.readUInt16BE(ATTRIBUTES_AT) & COMPRESSION_MASK] ?? "none";
    const records = batch.subarray(RECORDS_AT, LEADER_EPOCH_AT + batch.readUInt32BE(LENGTH_AT));
    if (compression !== "none") yield unlessMalformed(() => decompressNow(compression, new Uint8Array(records), BATCH_BYTES_MAX));
  }
}

function* positionsOf(signature: Buffer, buffer: Buffer): Generator<number> {
  for (let at = buffer.indexOf(signature); at >= 0; at = buffer.indexOf(signature, at + 1)) yield at;
}

/** Any bytes can look like a signature, and a file may be torn or partly overwritten. */
function unlessMalformed(decompress: () => Uint8Array): Uint8Array {
  try {
    return decompress();
  } catch {
    return new Uint8Array();
  }
}
