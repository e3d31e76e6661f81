/**
 * A reader's position in a topic, as clients store it: base64url of
 *
 *     u8      version, 1
 *     varint  topic id, and the time at which the topic was created
 *     varint  count of the records before the position
 *     varint  count of the segment ids that the position knows of
 *     varint  count of spans of unfinished segments; each:
 *             varint count of finished ids before it, varint offset; if the offset is 0, varint count of ids in the span
 *     u32     low bits of the checksum of all preceding bytes
 *
 * A known segment that is in no span is finished, and an unknown one is unread. So the size follows the number of segments that
 * are being read, not the topic's history.
 */
import { ByteReader, ByteWriter } from "../../../lib/bytes.ts";
import { checksum64 } from "../../../lib/checksum.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { readList, writeList } from "../../../metadata/commands/field-format.ts";

const VERSION = 1;
const CHECKSUM_BYTES = 4;

/** Segments with consecutive ids and the same offset. */
export interface Span {
  readonly firstId: number;
  readonly count: number;
  readonly offset: number;
}

export interface Position {
  readonly topicId: number;
  /** Tells apart the topics of different clusters. */
  readonly createdAtMs: number;
  readonly passedRecords: number;
  readonly knownCount: number;
  /** Ascending. Only a span at offset 0 has more than one segment. */
  readonly spans: readonly Span[];
}

export function encodePosition(position: Position): string {
  const out = new ByteWriter(64);
  out.u8(VERSION);
  for (const value of [position.topicId, position.createdAtMs, position.passedRecords, position.knownCount]) out.varint(value);
  let nextId = 0;
  writeList(out, position.spans, (target, { firstId, count, offset }) => {
    target.varint(firstId - nextId);
    target.varint(offset);
    if (offset === 0) target.varint(count);
    nextId = firstId + count;
  });
  out.u32(checksumOf(out.written()));
  return out.written().toBase64({ alphabet: "base64url", omitPadding: true });
}

/** Returns null if the text is not a whole position. */
export function decodePosition(text: string): Position | null {
  try {
    const bytes = Uint8Array.fromBase64(text, { alphabet: "base64url" });
    const reader = new ByteReader(bytes, 0, bytes.length, "position");
    if (reader.u8() !== VERSION) return null;
    const head = { topicId: reader.varint(), createdAtMs: reader.varint(), passedRecords: reader.varint(), knownCount: reader.varint() };
    let nextId = 0;
    const spans = readList(reader, (source): Span => {
      const firstId = nextId + source.varint();
      const offset = source.varint();
      const count = offset === 0 ? source.varint() : 1;
      nextId = firstId + count;
      return { firstId, count, offset };
    });
    const isIntact = reader.u32() === checksumOf(bytes.subarray(0, -CHECKSUM_BYTES)) && reader.remaining === 0;
    return isIntact && nextId <= head.knownCount ? { ...head, spans } : null;
  } catch (error) {
    if (error instanceof SyntaxError || isPicoError(error, "corrupt")) return null;
    throw error;
  }
}

function checksumOf(bytes: Uint8Array): number {
  return Number(BigInt.asUintN(8 * CHECKSUM_BYTES, checksum64(bytes)));
}
