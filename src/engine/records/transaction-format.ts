/**
 * The stored forms of what a stream remembers of transactions (`transactions.ts`).
 *
 *     ranges:    varint count; each: varint distance from the end of the previous one (or from 0), varint length
 *     change:    u8 kind, then for
 *                1 open: text transactional id, varint transaction number
 *                2 continue: nothing
 *                3 commit, 4 abort: u64 producer id, varint epoch, varint transaction number
 *                5 page: varint offset
 *     state:     varint paged offset; the aborted ranges; varint count of open transactions; each:
 *                text transactional id, u64 producer id, varint epoch, varint transaction number, varint started (ms since 1970), ranges
 *     finished:  varint count, oldest first; each: u64 producer id, varint epoch, varint transaction number, varint ended (ms since 1970)
 *
 * The counts are untrusted, but each item consumes bytes, so the loops end when the input does.
 */
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { type OffsetRanges, RangeList } from "./offset-ranges.ts";
import { PackedTable, type ValueFormat } from "./packed-table.ts";
import type { FinishedTransaction, FinishedTransactions, OpenTransaction, TransactionChange, TransactionState } from "./transactions.ts";

const OPEN = 1;
const CONTINUE = 2;
const COMMIT = 3;
const ABORT = 4;
const PAGE = 5;

/** Names one transaction. */
type Identity = Pick<OpenTransaction, "producerId" | "producerEpoch" | "transactionNumber">;

export function encodeRanges(out: ByteWriter, ranges: OffsetRanges): void {
  out.varint(ranges.length / 2);
  let previous = 0;
  for (const offset of ranges) {
    out.varint(offset - previous);
    previous = offset;
  }
}

export function decodeRanges(reader: ByteReader): OffsetRanges {
  const ranges: number[] = [];
  for (let left = 2 * reader.varint(), offset = 0; left > 0; left--) {
    offset += reader.varint();
    ranges.push(offset);
  }
  return ranges;
}

export function encodeTransactionChange(out: ByteWriter, change: TransactionChange): void {
  switch (change.kind) {
    case "open":
      out.u8(OPEN);
      out.text(change.transactionalId);
      out.varint(change.transactionNumber);
      return;
    case "continue":
      out.u8(CONTINUE);
      return;
    case "end":
      out.u8(change.marker.isCommit ? COMMIT : ABORT);
      encodeIdentity(out, change.marker);
      return;
    case "page":
      out.u8(PAGE);
      out.varint(change.offset);
  }
}

export function decodeTransactionChange(reader: ByteReader): TransactionChange {
  const kind = reader.u8();
  if (kind === OPEN) return { kind: "open", transactionalId: reader.text(), transactionNumber: reader.varint() };
  if (kind === CONTINUE) return { kind: "continue" };
  if (kind === COMMIT || kind === ABORT) return { kind: "end", marker: { ...decodeIdentity(reader), isCommit: kind === COMMIT } };
  if (kind === PAGE) return { kind: "page", offset: reader.varint() };
  throw corrupt(reader, `a change of a transaction has the unknown kind ${kind}`);
}

export function encodeTransactionState(out: ByteWriter, { pagedOffset, aborted, open }: TransactionState): void {
  out.varint(pagedOffset);
  encodeRanges(out, aborted);
  out.varint(open.length);
  for (const transaction of open) {
    out.text(transaction.transactionalId);
    encodeIdentity(out, transaction);
    out.varint(transaction.startedMs);
    encodeRanges(out, transaction.ranges.toArray());
  }
}

export function decodeTransactionState(reader: ByteReader): TransactionState {
  const pagedOffset = reader.varint();
  const aborted = decodeRanges(reader);
  const open: OpenTransaction[] = [];
  for (let left = reader.varint(); left > 0; left--) {
    const head = { transactionalId: reader.text(), ...decodeIdentity(reader), startedMs: reader.varint() };
    const ranges = decodeRanges(reader);
    if (ranges.length === 0) throw corrupt(reader, "an open transaction has no records");
    open.push({ ...head, ranges: RangeList.of(ranges) });
  }
  return { open, aborted, pagedOffset };
}

const FINISHED_FORMAT: ValueFormat<FinishedTransaction> = {
  encode(out, { producerEpoch, transactionNumber, endedMs }) {
    out.varint(producerEpoch);
    out.varint(transactionNumber);
    out.varint(endedMs);
  },
  decode: (reader) => ({ producerEpoch: reader.varint(), transactionNumber: reader.varint(), endedMs: reader.varint() }),
};

export const NO_FINISHED_TRANSACTIONS: FinishedTransactions = new PackedTable(FINISHED_FORMAT);

export function decodeFinished(reader: ByteReader): FinishedTransactions {
  return PackedTable.decode(FINISHED_FORMAT, reader);
}

function encodeIdentity(out: ByteWriter, { producerId, producerEpoch, transactionNumber }: Identity): void {
  out.bigU64(producerId);
  out.varint(producerEpoch);
  out.varint(transactionNumber);
}

function decodeIdentity(reader: ByteReader): Identity {
  return { producerId: reader.bigU64(), producerEpoch: reader.varint(), transactionNumber: reader.varint() };
}

function corrupt({ what }: ByteReader, problem: string): PicoError {
  return new PicoError("corrupt", `${what}: ${problem}`, { where: what });
}
