/** The transaction state of a tail: its stored form and its bounds. */
import { expect, test } from "bun:test";
import { KAFKA_PRODUCERS_KEPT, PRODUCER_RETRY_MS } from "../../../src/domain/limits.ts";
import { mergeRanges, RangeList } from "../../../src/engine/records/offset-ranges.ts";
import { TailFold } from "../../../src/engine/records/tail-fold.ts";
import { decodeTailState, emptyTailState, encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import type { TransactionChange } from "../../../src/engine/records/transactions.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";

const OPEN: TransactionChange = { kind: "open", transactionalId: "t", transactionNumber: 5 };

/** `open` and `continue` write one record. */
function apply(fold: TailFold, producerId: bigint, transaction: TransactionChange, timestampMs = 9): void {
  const recordCount = transaction.kind === "open" || transaction.kind === "continue" ? 1 : 0;
  const offsets = { baseOffset: fold.nextOffset, nextOffset: fold.nextOffset + recordCount };
  const kafkaStamp = recordCount === 0 ? undefined : { producerId, producerEpoch: 0, baseSequence: 0, recordCount };
  const plain = { streamId: 1, timestampMs, producer: null, streamSeq: null, closes: false };
  fold.apply({ ...plain, ...offsets, changeNumber: fold.changeNumber + 1, kafkaStamp, transaction });
}

function end(fold: TailFold, producerId: bigint, isCommit: boolean): void {
  apply(fold, producerId, { kind: "end", marker: { producerId, producerEpoch: 1, transactionNumber: 5, isCommit } });
}

test("version 4 of the tail state keeps its layout, and a fold continues from it", () => {
  const fold = new TailFold(emptyTailState());
  apply(fold, 1n, OPEN);
  apply(fold, 2n, OPEN);
  apply(fold, 1n, { kind: "continue" });
  end(fold, 2n, false);
  const out = new ByteWriter();
  encodeTailState(out, fold.state());
  const [state, finished] = [
    "00" + "010101" + "01" + "0174" + "0000000000000001" + "000509" + "0200010101",
    "01" + "0000000000000002" + "010509",
  ];
  expect(out.written()[0]).toBe(4);
  expect(out.written().toHex()).toEndWith(state + finished);
  const continued = new TailFold(decodeTailState(new ByteReader(out.copy())));
  end(continued, 1n, false);
  expect(continued.transactions).toEqual({ open: [], aborted: [0, 3], pagedOffset: 0 });
  expect(continued.finishedTransaction(2n)).toEqual({ producerEpoch: 1, transactionNumber: 5, endedMs: 9 });
});

test("ever new producers leave a bounded state, and never evict one with an open transaction", () => {
  const fold = new TailFold(emptyTailState());
  apply(fold, 0n, OPEN);
  for (let producerId = 1n; producerId <= KAFKA_PRODUCERS_KEPT + 10; producerId++) {
    apply(fold, producerId, OPEN, producerId < KAFKA_PRODUCERS_KEPT ? 0 : PRODUCER_RETRY_MS + 9);
    end(fold, producerId, true);
  }
  const { kafkaProducers, finishedTransactions, transactions } = fold.state();
  expect([kafkaProducers?.size, finishedTransactions?.size, kafkaProducers?.has(0n)]).toEqual([
    KAFKA_PRODUCERS_KEPT,
    KAFKA_PRODUCERS_KEPT,
    true,
  ]);
  expect(transactions).toMatchObject({ open: [{ producerId: 0n }], aborted: [] });
});

test("lists of ranges that share their start do not change each other", () => {
  const shared = RangeList.of([0, 1]).plus(2, 3);
  const [left, right] = [shared.plus(4, 5).plus(6, 7), shared.plus(3, 4).plus(8, 9)];
  expect([shared, left, right].map((list) => list.toArray().join(""))).toEqual(["0123", "01234567", "012489"]);
  expect(mergeRanges([1, 2, 7, 9], left.toArray())).toEqual([0, 3, 4, 5, 6, 9]);
});
