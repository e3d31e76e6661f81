/**
 * The stored form of one producer's state, within a tail state (`tail-state-format.ts`) of some version:
 *
 *     versions 1 to 4:  u64 epoch, u64 last sequence, varint last used (ms since 1970), and from version 2 the routing
 *     version 5:        u8 flags: 1 = the sequence is a u64, 2 = has a routing, 4 = has positions
 *                       u64 epoch, varint or u64 last sequence, varint last used, the routing if flag 2, the positions if flag 4
 *     version 6:        also flag 8 = has the hashes of its keys (`producer-keys.ts`), which come last, and flag 16 = is gapless
 *
 *     routing:    varint partition count, or 0;
 *                 varint count of written ranges + 1, or 0 for the whole range; each: varint lo, varint hi
 *     positions:  varint count; each: varint first offset, varint count of records, varint ms from their timestamp to the last use,
 *                 varint id of the ancestor segment + 1, or 0 for this stream; for an ancestor: varint lo, varint hi
 *
 * Every upload stores all of a stream's producers again. In version 5, the shorter sequence makes up for most of a position's bytes.
 */
import type { HashRange } from "../../domain/key-hash.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { decodeKeyHashes, encodeKeyHashes } from "./producer-keys.ts";
import type { AppendPosition, ProducerState } from "./tail-state.ts";

const FLAG_LONG_SEQUENCE = 1;
const FLAG_ROUTING = 2;
const FLAG_POSITIONS = 4;
const FLAG_KEY_HASHES = 8;
const FLAG_GAPLESS = 16;
const FLAGS_OF_VERSION_5 = FLAG_LONG_SEQUENCE | FLAG_ROUTING | FLAG_POSITIONS;
const FLAGS_ALL = FLAGS_OF_VERSION_5 | FLAG_KEY_HASHES | FLAG_GAPLESS;

export function hasRouting({ partitionCount, writtenRanges }: ProducerState): boolean {
  return partitionCount !== undefined || writtenRanges !== undefined;
}

/** The last use is stored as the time since `baseMs`. */
export function encodeProducerState(out: ByteWriter, producer: ProducerState, version: number, baseMs = 0): void {
  const flags = version >= 5 ? flagsOf(producer) : impliedFlagsOf(version);
  if (version >= 5) out.u8(flags);
  out.bigU64(producer.producerEpoch);
  if ((flags & FLAG_LONG_SEQUENCE) !== 0) out.bigU64(producer.lastSeq);
  else out.varint(Number(producer.lastSeq));
  out.varint(producer.lastUsedMs - baseMs);
  if ((flags & FLAG_ROUTING) !== 0) encodeRouting(out, producer);
  if ((flags & FLAG_POSITIONS) !== 0) encodePositions(out, producer);
  if (producer.keyHashes !== undefined) encodeKeyHashes(out, producer.keyHashes);
}

export function decodeProducerState(reader: ByteReader, version: number, baseMs = 0): ProducerState {
  const flags = version >= 5 ? reader.u8() : impliedFlagsOf(version);
  const knownFlags = version >= 6 ? FLAGS_ALL : FLAGS_OF_VERSION_5;
  if ((flags & ~knownFlags) !== 0) throw new PicoError("corrupt", `${reader.what}: a producer has flags ${flags}`, { where: reader.what });
  const producerEpoch = reader.bigU64();
  const lastSeq = (flags & FLAG_LONG_SEQUENCE) !== 0 ? reader.bigU64() : BigInt(reader.varint());
  const lastUsedMs = baseMs + reader.varint();
  const state = { producerEpoch, lastSeq, lastUsedMs };
  const routed = (flags & FLAG_ROUTING) !== 0 ? { ...state, ...decodeRouting(reader) } : state;
  const placed = (flags & FLAG_POSITIONS) !== 0 ? { ...routed, positions: decodePositions(reader, lastUsedMs) } : routed;
  const keyed = (flags & FLAG_KEY_HASHES) !== 0 ? { ...placed, keyHashes: decodeKeyHashes(reader) } : placed;
  return (flags & FLAG_GAPLESS) !== 0 ? { ...keyed, isGapless: true } : keyed;
}

function flagsOf(producer: ProducerState): number {
  return (
    (producer.lastSeq > Number.MAX_SAFE_INTEGER ? FLAG_LONG_SEQUENCE : 0) |
    (hasRouting(producer) ? FLAG_ROUTING : 0) |
    (producer.positions !== undefined ? FLAG_POSITIONS : 0) |
    (producer.keyHashes !== undefined ? FLAG_KEY_HASHES : 0) |
    (producer.keyHashes !== undefined && producer.isGapless === true ? FLAG_GAPLESS : 0)
  );
}

/** Describes the fixed layout of a version that stores no flags. */
function impliedFlagsOf(version: number): number {
  return FLAG_LONG_SEQUENCE | (version >= 2 ? FLAG_ROUTING : 0);
}

function encodeRouting(out: ByteWriter, { partitionCount = 0, writtenRanges }: ProducerState): void {
  out.varint(partitionCount);
  out.varint(writtenRanges === undefined ? 0 : writtenRanges.length + 1);
  for (const { lo, hi } of writtenRanges ?? []) {
    out.varint(lo);
    out.varint(hi);
  }
}

function decodeRouting(reader: ByteReader): Pick<ProducerState, "partitionCount" | "writtenRanges"> {
  const partitionCount = reader.varint();
  const rangeCount = reader.varint() - 1;
  const writtenRanges: HashRange[] = [];
  while (writtenRanges.length < rangeCount) writtenRanges.push({ lo: reader.varint(), hi: reader.varint() });
  return { ...(partitionCount === 0 ? {} : { partitionCount }), ...(rangeCount < 0 ? {} : { writtenRanges }) };
}

function encodePositions(out: ByteWriter, { positions = [], lastUsedMs }: ProducerState): void {
  out.varint(positions.length);
  for (const { firstOffset, recordCount, timestampMs, ancestor } of positions) {
    out.varint(firstOffset);
    out.varint(recordCount);
    out.varint(lastUsedMs - timestampMs);
    out.varint(ancestor === undefined ? 0 : ancestor.segmentId + 1);
    if (ancestor === undefined) continue;
    out.varint(ancestor.lo);
    out.varint(ancestor.hi);
  }
}

function decodePositions(reader: ByteReader, lastUsedMs: number): AppendPosition[] {
  const count = reader.varint();
  const positions: AppendPosition[] = [];
  while (positions.length < count) {
    const position = { firstOffset: reader.varint(), recordCount: reader.varint(), timestampMs: lastUsedMs - reader.varint() };
    const segmentId = reader.varint() - 1;
    positions.push(segmentId < 0 ? position : { ...position, ancestor: { segmentId, lo: reader.varint(), hi: reader.varint() } });
  }
  return positions;
}
