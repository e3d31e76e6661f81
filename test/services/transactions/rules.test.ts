import { expect, test } from "bun:test";
import { TRANSACTION_PARTICIPANTS_MAX } from "../../../src/domain/limits.ts";
import { encodeStateRecord } from "../../../src/services/coordination/state-log.ts";
import { coordinatorStreamOf } from "../../../src/services/transactions/coordinator-table.ts";
import { TRANSACTION_RECORD_VERSION, type TransactionEntry } from "../../../src/services/transactions/record-format.ts";
import { addParticipants, endTransaction, initProducer, interrupt, PRODUCER_EPOCH_MAX } from "../../../src/services/transactions/rules.ts";

const CONTEXT = { nowMs: 1000, newProducerId: () => "8" };
const EMPTY: TransactionEntry = { ...initProducer(undefined, { id: "t", timeoutMs: 50, producer: null }, CONTEXT), producerId: "7" };
const failsWith = (code: string) => expect.objectContaining({ code });

function open(entry: TransactionEntry, context = CONTEXT): TransactionEntry {
  return addParticipants(entry, { ...entry, streamIds: [3], groups: ["g"] }, context);
}

test("the stored form of an entry, and the stream that holds it, are permanent", () => {
  const ending = endTransaction(open(EMPTY), { ...EMPTY, isCommit: true, raisesEpoch: true }, CONTEXT);
  expect(JSON.parse(Buffer.from(encodeStateRecord(TRANSACTION_RECORD_VERSION, { entries: [ending] })).toString())).toEqual({
    version: 1,
    entries: [
      {
        ...{ id: "t", producerId: "7", epoch: 1, timeoutMs: 50, status: "ending", number: 1000, streamIds: [3], groups: ["g"] },
        decision: { producerId: "7", epoch: 1, isCommit: true },
        previous: { producerId: "7", epoch: 0, cause: "commit" },
        ...{ sources: [], startedMs: 1000, updatedMs: 1000 },
      },
    ],
  });
  // The xxHash32 of "a" is 0x550d7456, and that of "abc" is 0x32d153ff.
  expect(["a", "abc"].map(coordinatorStreamOf)).toEqual(["transactions 6", "transactions 15"]);
});

test("at the last epoch, the markers keep the old producer id, and a repeated request gets the new one", () => {
  const last = open({ ...EMPTY, epoch: PRODUCER_EPOCH_MAX });
  const request = { ...last, isCommit: true, raisesEpoch: true };
  const ending = endTransaction(last, request, CONTEXT);
  expect(ending).toMatchObject({ producerId: "8", epoch: 0, decision: { producerId: "7", epoch: 32_767 } });
  expect(endTransaction(ending, request, CONTEXT)).toBe(ending);
  // Flink commits again after a restart, in version 1.
  expect(endTransaction(ending, { ...request, raisesEpoch: false }, CONTEXT)).toBe(ending);
  expect(() => addParticipants({ ...ending, status: "ended" }, last, CONTEXT)).toThrow(failsWith("fenced"));
});

test("a repeated request for the next epoch raises it once", () => {
  const request = { id: "t", timeoutMs: 50, producer: EMPTY };
  const next = initProducer(EMPTY, request, CONTEXT);
  expect(next.epoch).toBe(1);
  expect(initProducer(next, request, CONTEXT)).toBe(next);
});

test("a producer that has timed out cannot take the id back from a new instance", () => {
  const timedOut: TransactionEntry = { ...interrupt(open(EMPTY), CONTEXT), status: "ended" };
  const taken = initProducer(timedOut, { id: "t", timeoutMs: 50, producer: null }, CONTEXT);
  expect(() => initProducer(taken, { id: "t", timeoutMs: 50, producer: EMPTY }, CONTEXT)).toThrow(failsWith("fenced"));
  expect(() => endTransaction(taken, { ...EMPTY, isCommit: false, raisesEpoch: true }, CONTEXT)).toThrow(failsWith("fenced"));
});

test("transaction numbers rise even if the clock is set back", () => {
  expect(open({ ...EMPTY, number: 5000 }).number).toBe(5001);
});

test("a transaction has a limited number of participants", () => {
  const streamIds = Array.from({ length: TRANSACTION_PARTICIPANTS_MAX }, (_, at) => at);
  expect(() => addParticipants(EMPTY, { ...EMPTY, streamIds, groups: ["g"] }, CONTEXT)).toThrow(failsWith("capacity_exceeded"));
});
