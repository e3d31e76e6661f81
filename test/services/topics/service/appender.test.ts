/** What a client learns about an append whose partitions fail or change. */
import { expect, spyOn, test } from "bun:test";
import { BATCH_RECORDS_MAX } from "../../../../src/domain/limits.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { PartlyStoredError } from "../../../../src/services/topics/partly-stored.ts";
import { Dispatcher } from "../../../../src/services/topics/segments/dispatcher.ts";
import type { TopicAppendRequest } from "../../../../src/services/topics/topic-service.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";

const MINUTE_MS = 60_000;
const RECORDS = Array.from({ length: 40 }, (_, number) => {
  const key = Buffer.from(`user-${number}`);
  return { key, headers: [], body: key } as NewRecord;
});
const REQUEST: TopicAppendRequest = {
  name: "/orders",
  records: RECORDS,
  producer: { producerId: "writer", producerEpoch: 1n, seq: 0n },
  partitionCount: null,
  listsIndexes: true,
  mimeType: null,
  listener: "pico",
  mayRedirect: false,
};

async function startTopic() {
  const core = await startMemoryCore(new ManualClock());
  await settled(core.topics.create({ name: "/orders", contentType: "text/plain", retention: undefined, shape: { partitions: 3 } }));
  return core;
}

test.each([
  { codes: ["storage_failed"], code: "unknown_outcome", listed: [1, 2] },
  { codes: ["capacity_exceeded"], code: "capacity_exceeded", listed: [1, 2] },
  { codes: ["fenced", "durability"], code: "fenced", listed: null },
] as const)("if the first partitions fail with $codes, the error lists the parts $listed", async ({ codes, code, listed }) => {
  const core = await startTopic();
  const { send } = Dispatcher.prototype;
  using _ = spyOn(Dispatcher.prototype, "send").mockImplementation(async function (this: Dispatcher, ...call: Parameters<typeof send>) {
    const results = await send.apply(this, call);
    return [...codes.map((failure) => ({ kind: "failed", error: new PicoError(failure, "it failed") })), ...results.slice(codes.length)];
  } as never);
  const error = await settled(core.topics.append(REQUEST).catch((failure) => failure));
  expect(error.code).toBe(code);
  expect(error instanceof PartlyStoredError ? error.parts.map(({ segmentId }) => segmentId) : null).toEqual(listed && [...listed]);
});

test("other appends get their turn between the partitions of a very large one", async () => {
  const core = await startTopic();
  const partsOf = async (records: readonly NewRecord[]) => {
    const result = await core.topics.append({ ...REQUEST, producer: null, records });
    return result.kind === "stored" ? result.parts.map((part) => part.result) : [];
  };
  const many = Array.from({ length: 2 * BATCH_RECORDS_MAX }, (_, at) => RECORDS[at % RECORDS.length] as NewRecord);
  const [large, small] = await settled(Promise.all([partsOf(many), partsOf(RECORDS)]));
  expect(small.at(-1)?.startOffset).toBe(0);
  expect(large.reduce((sum, { startOffset, nextOffset }) => sum + nextOffset - (startOffset ?? 0), 0)).toBe(many.length);
});

test("a guessed number of partitions becomes that of the first attempt, without a lookup unless the topic has just grown", async () => {
  const core = await startTopic();
  const guess = { ...REQUEST, expectedPartitions: 1, isCountGuessed: true };
  const isDuplicateByPart = async (request: TopicAppendRequest): Promise<boolean[]> => {
    const result = await settled(core.topics.append(request));
    return result.kind === "stored" ? result.parts.map((part) => part.result.startOffset === null) : [];
  };
  using send = spyOn(Dispatcher.prototype, "send");
  expect(await isDuplicateByPart(guess)).toEqual([false, false, false]);
  expect(send.mock.calls.map(([operation]) => operation)).toEqual(["append"]);

  await settled(core.topics.configure("/orders", { retention: {}, scaling: {}, partitions: 4 }));
  const next = { ...guess, producer: { producerId: "another writer", producerEpoch: 1n, seq: 0n } };
  await expect(settled(core.topics.append(next))).rejects.toMatchObject({ code: "match_failed", details: { partitions: 4 } });

  spyOn(core.metadata, "databaseNowMs").mockReturnValue(core.metadata.databaseNowMs() + 11 * MINUTE_MS);
  expect(await isDuplicateByPart({ ...guess, retryAgeMs: 11 * MINUTE_MS })).toEqual([true, true, true]);
  expect(await isDuplicateByPart(next)).toEqual([false, false, false, false]);
});
