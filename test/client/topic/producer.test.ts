/** The requests that a topic producer sends, and their order, with every response under the test's control. */
import { describe, expect, test } from "bun:test";
import type { PicoTopicProducer } from "../../../src/client/index.ts";
import { hashKey, partitionOf } from "../../../src/domain/key-hash.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { randomBelow } from "../../../src/lib/random.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { expectError } from "../client-suite.ts";
import { ENDPOINT, type HeldAppend, ScriptedTopic } from "./scripted-topic.ts";

const [A, B] = ["http://a.test", "http://b.test"];

const unaddressed = (count: number) => Array.from({ length: count }, () => null);
const partitionOfKey = (key: string | null, count: number) => partitionOf(hashKey(utf8Encoder.encode(key ?? "")), count);
const wireForm = ({ stamp, partitions, bodies }: HeldAppend) => ({ stamp, partitions, bodies });

function keyIn(partition: number, count: number): string {
  for (let index = 0; ; index++) if (partitionOfKey(`k${index}`, count) === partition) return `k${index}`;
}

function writeKeys(producer: PicoTopicProducer, count: number): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, (_, index) => producer.write({ key: `k${index}`, body: String(index) })));
}

describe("lanes", () => {
  test.each([1, 2, 3, 4, 5, 6])(
    "under layout changes and lost responses, no key is in two lanes and each stays in order (seed %d)",
    async (seed) => {
      const random = new SeededRandom(seed);
      const kind = seed % 2 === 0 ? "elastic" : "partitioned";
      const topic = new ScriptedTopic(kind, unaddressed(2));
      const producer = topic.handle.producer({ id: "p", lanesMax: 5, batchRecordsMax: 8, retry: { attemptsMax: 100, totalMs: 1e9 } });
      /** The batch that each lane has sent and not yet seen accepted. */
      const open = new Map<string, HeldAppend>();
      const stored: HeldAppend[] = [];
      let [written, checked, lanesMax] = [0, 0, 0];
      for (let step = 0; step < 200 || producer.pendingCount > 0; step++) {
        for (let left = step < 200 ? randomBelow(random, 12) : 0; left > 0; left--) {
          await producer.write({ key: `k${randomBelow(random, 30)}`, body: String(written++) });
        }
        if (step % 25 === 24) topic.reshape(kind, unaddressed(kind === "elastic" ? 1 + randomBelow(random, 8) : 3 + Math.floor(step / 25)));
        await topic.settle();
        for (const append of topic.appends.slice(checked)) {
          expect(wireForm(append)).toEqual(wireForm(open.get(append.lane) ?? append));
          open.set(append.lane, append);
        }
        checked = topic.appends.length;
        const keys = [...open.values()].flatMap((append) => [...new Set(append.keys)]);
        expect(new Set(keys).size).toBe(keys.length);
        expect(new Set(topic.held.map(({ lane }) => lane)).size).toBe(topic.held.length);
        lanesMax = Math.max(lanesMax, topic.held.length);
        const append = topic.held[randomBelow(random, Math.max(1, topic.held.length))];
        if (append === undefined) continue;
        if (random.fraction() < 0.2) {
          append.lose();
          continue;
        }
        append.accept();
        open.delete(append.lane);
        stored.push(append);
        await topic.settle();
      }
      await producer.close();
      const records = stored.flatMap(({ keys, bodies }) => keys.map((key, index) => ({ key, value: Number(bodies[index]) })));
      expect([records.length, new Set(records.map(({ value }) => value)).size, lanesMax]).toEqual([written, written, 5]);
      for (const own of Map.groupBy(records, ({ key }) => key).values()) expect(own).toEqual(own.toSorted((a, b) => a.value - b.value));
    },
  );

  test("a writer that awaits each record uses one lane", async () => {
    const topic = new ScriptedTopic("partitioned", unaddressed(8));
    const producer = topic.handle.producer({ id: "p", epoch: 3 });
    for (const key of ["a", "b", "c"]) await Promise.all([producer.append({ key }), topic.acceptAll()]);
    expect(topic.appends.map(({ stamp }) => stamp)).toEqual(["p#0/3/0", "p#0/3/1", "p#0/3/2"]);
  });

  test("a backlog for one segment is sent in several lanes, but one key never is", async () => {
    for (const [keyCount, laneCount] of [
      [400, 4],
      [1, 1],
    ] as const) {
      const topic = new ScriptedTopic("elastic", unaddressed(1));
      const producer = topic.handle.producer({ id: "p", batchRecordsMax: 10 });
      for (let index = 0; index < 400; index++) void producer.write({ key: `k${index % keyCount}` });
      await topic.settle();
      expect(topic.held).toHaveLength(laneCount);
    }
  });

  test("a plain stream gets every record in order through one lane", async () => {
    const topic = new ScriptedTopic("stream", [A]);
    await writeKeys(topic.handle.producer({ id: "p", epoch: 0, batchRecordsMax: 4 }), 10);
    await topic.acceptAll();
    expect(topic.appends.map(({ stamp, bodies }) => `${stamp} ${bodies.join("")}`)).toEqual(["p#0/0/0 0123", "p#0/0/1 4567", "p#0/0/2 89"]);
  });
});

describe("batches", () => {
  test.each([{}, { isShared: true }, { epoch: 1 }])("each node gets one batch for all its partitions (%j)", async (options) => {
    const topic = new ScriptedTopic("partitioned", [A, B, A, B]);
    await writeKeys(topic.handle.producer({ id: "p", ...options }), 100);
    await topic.settle();
    expect(topic.held.flatMap(({ keys }) => keys)).toHaveLength(100);
    const batches = topic.held.map(({ keys, origin }) => `${origin} ${[...new Set(keys.map((key) => partitionOfKey(key, 4)))].sort()}`);
    expect(batches.sort()).toEqual([`${A} 0,2`, `${B} 1,3`]);
  });

  test("a third partial batch waits until an earlier one is overdue, and leaves out the stalled partitions", async () => {
    const clock = new ManualClock();
    const topic = new ScriptedTopic("partitioned", [A, A, A, A, B], clock);
    const producer = topic.handle.producer({ id: "p" });
    const heldBodies = () => topic.held.map(({ bodies }) => bodies.join(""));
    for (const partition of [0, 1, 2, 0, 3, 4]) {
      await producer.write({ key: keyIn(partition, 5), body: String(partition) });
      await topic.settle();
    }
    expect(heldBodies()).toEqual(["0", "1", "4"]);
    await clock.advance(250);
    await topic.settle();
    expect(heldBodies()).toEqual(["0", "1", "4", "23"]);
    await Promise.all([producer.close(), topic.acceptAll()]);
    expect(clock.timerCount).toBe(0);
  });

  test("while a busy key keeps the queue full, the other keys do not cause a request to each node for each of its batches", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B, A, B, A, B, A, B], new ManualClock());
    const producer = topic.handle.producer({ id: "p", batchRecordsMax: 10, queueRecordsMax: 100 });
    for (let index = 0; index < 1200; index++) void producer.write({ key: index % 2 === 0 ? "hot" : `k${index}` });
    await topic.settle();
    // The other keys' batches return sooner, so that theirs is not the backlog.
    while (topic.appends.flatMap(({ keys }) => keys).length < 1000) {
      (topic.held.find(({ keys }) => !keys.includes("hot")) ?? topic.held[0])?.accept();
      await topic.settle();
    }
    expect(topic.appends.length).toBeLessThan(110);
  });

  test("while a busy key keeps the queue full, another key's record waits only briefly", async () => {
    const clock = new ManualClock();
    const topic = new ScriptedTopic("partitioned", [A, B], clock);
    const producer = topic.handle.producer({ id: "p", batchRecordsMax: 10, queueRecordsMax: 50 });
    for (let index = 0; index < 100; index++) void producer.write({ key: keyIn(index === 0 || index === 55 ? 1 : 0, 2) });
    await topic.settle();
    for (const append of [...topic.held]) append.accept();
    await topic.settle();
    expect(topic.held.map(({ origin }) => origin)).toEqual([A]);
    await clock.advance(250);
    await topic.settle();
    expect(topic.held.map(({ origin }) => origin)).toEqual([A, B]);
  });

  test("a burst that fits into the lanes leaves at once", async () => {
    const topic = new ScriptedTopic("partitioned", unaddressed(16), new ManualClock());
    await writeKeys(topic.handle.producer({ id: "p", batchRecordsMax: 50 }), 400);
    await topic.settle();
    expect(topic.held.flatMap(({ keys }) => keys)).toHaveLength(400);
  });

  test("a busy partition starves neither another node nor a large record for its own node", async () => {
    const topic = new ScriptedTopic("partitioned", [A, A, B]);
    const producer = topic.handle.producer({ id: "p", lanesMax: 1, batchBytesMax: 100 });
    for (let count = 0; count < 30; count++) void producer.write({ key: keyIn(0, 3), body: "small" });
    for (const partition of [1, 2]) void producer.write({ key: keyIn(partition, 3), body: "x".repeat(100) });
    await topic.acceptAll();
    expect(topic.appends.slice(0, 4).map(({ keys }) => partitionOfKey(keys[0] ?? null, 3))).toEqual([0, 2, 1, 0]);
  });
});

describe("routing", () => {
  test("a producer finds a moved partition, although its combined batches are never redirected", async () => {
    const clock = new ManualClock();
    const topic = new ScriptedTopic("partitioned", [A, A], clock);
    const producer = topic.handle.producer({ id: "p" });
    await writeKeys(producer, 10);
    const combined = await topic.next();
    topic.addresses = [A, B];
    await clock.advance(5000);
    combined.acceptParts([0, 1]);
    await topic.settle();
    await writeKeys(producer, 10);
    await topic.settle();
    expect(topic.held.map(({ origin }) => origin).sort()).toEqual([A, B]);
  });

  test("an unreachable owner's batches go to the client's URL", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B]);
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: keyIn(1, 2) });
    (await topic.next()).lose();
    await topic.acceptAll();
    for (const partition of [1, 0]) await Promise.all([producer.append({ key: keyIn(partition, 2) }), topic.acceptAll()]);
    expect(topic.appends.map(({ origin }) => origin)).toEqual([B, ENDPOINT, ENDPOINT, A]);
  });

  test("a redirect makes the producer fetch the layout and go to the new owner", async () => {
    const topic = new ScriptedTopic("partitioned", [A, A]);
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: "a" });
    const first = await topic.next();
    topic.addresses = [B, B];
    first.reject(307, "", { location: `${B}/t` });
    await topic.acceptAll();
    await Promise.all([producer.append({ key: "a" }), topic.acceptAll()]);
    expect(topic.appends.map(({ origin }) => origin)).toEqual([ENDPOINT, B, B]);
  });

  test("an owner that was unreachable is used again once a redirect reaches it", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B]);
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: keyIn(1, 2) });
    (await topic.next()).lose();
    (await topic.next()).reject(307, "", { location: `${B}/t` });
    await topic.acceptAll();
    await Promise.all([producer.append({ key: keyIn(1, 2) }), topic.acceptAll()]);
    expect(topic.appends.map(({ origin }) => origin)).toEqual([B, ENDPOINT, B, B]);
  });

  test.each([[[A, A]], [[null, null]], [["ftp://a.test", "nonsense"]]])("the addresses %j are not used", async (addresses) => {
    const topic = new ScriptedTopic("partitioned", addresses);
    await writeKeys(topic.handle.producer({ id: "p" }), 10);
    await topic.acceptAll();
    expect(new Set(topic.appends.map(({ origin }) => origin))).toEqual(new Set([ENDPOINT]));
  });

  test("after growth, a retry keeps its partition count and later batches use the new one", async () => {
    const topic = new ScriptedTopic("stream", [null]);
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: "a" });
    const first = await topic.next();
    topic.reshape("partitioned", unaddressed(4));
    first.lose();
    await topic.acceptAll();
    await Promise.all([producer.append({ key: "a" }), topic.acceptAll()]);
    expect(topic.appends.map(({ partitions }) => partitions)).toEqual(["1", "1", "4"]);
  });

  test("a recreated topic fails the producer", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(2));
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: "a" });
    await topic.settle();
    topic.id += 1;
    topic.reshape("elastic", unaddressed(1));
    await topic.acceptAll();
    await expectError(producer.write({ key: "a" }), "gone");
  });
});

describe("failures", () => {
  test("a rejection stops all later batches, and flush reports it once the other lanes have finished", async () => {
    const topic = new ScriptedTopic("partitioned", unaddressed(2));
    const producer = topic.handle.producer({ id: "p", batchRecordsMax: 1 });
    const outcomes = Promise.allSettled([0, 1, 0, 1].map((partition) => producer.append({ key: keyIn(partition, 2) })));
    let isFlushed = false;
    const flushed = expectError(producer.flush(), "closed").then(() => {
      isFlushed = true;
    });
    await topic.settle();
    topic.held[1]?.reject(409, "closed");
    await topic.settle();
    await expectError(producer.write("later"), "closed");
    expect(isFlushed).toBe(false);
    await Promise.all([topic.acceptAll(), flushed]);
    expect((await outcomes).map(({ status }) => status)).toEqual(["fulfilled", "rejected", "rejected", "rejected"]);
    expect([topic.appends.length, producer.durableCount]).toEqual([2, 1]);
  });

  test.each([
    [0, true],
    [1, undefined],
  ])("if batch %i of two fails, flush tells whether records beyond durableCount were stored", async (failing, isPartial) => {
    const topic = new ScriptedTopic("partitioned", unaddressed(2));
    const producer = topic.handle.producer({ id: "p", batchRecordsMax: 1, retry: { attemptsMax: 1 } });
    for (const partition of [0, 1]) await producer.write({ key: keyIn(partition, 2) });
    const flushed = producer.flush().catch((error) => error);
    await topic.settle();
    topic.held[failing].reject(503, "unavailable", { "retry-after": "1" });
    await topic.acceptAll();
    for (const error of [await flushed, await producer.close().catch((error) => error)]) {
      expect([producer.durableCount, error.facts.isPartial]).toEqual([failing, isPartial]);
      expect(error.message).toEndWith(isPartial ? "some of the records were stored" : "nothing was stored by this request");
    }
  });

  test("a batch that is too large is cut in half, in order", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const producer = topic.handle.producer({ id: "p" });
    for (const body of "abcd") void producer.write({ key: "k", body });
    (await topic.next()).reject(413, "internal");
    await Promise.all([producer.close(), topic.acceptAll()]);
    expect(topic.appends.map(({ bodies }) => bodies.join(""))).toEqual(["abcd", "ab", "cd"]);
  });

  const FENCED = { "pico-producer-epoch": String(2 ** 52) };

  test.each([
    ["payload_too_large", 413, "lost"],
    ["payload_too_large", 413, "partial"],
    ["fenced", 403, "lost"],
    ["fenced", 403, "partial"],
  ] as const)("%s (%d) is final for a batch that may be stored (%s)", async (code, status, cause) => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const producer = topic.handle.producer({ id: "p", isShared: true });
    await writeKeys(producer, 4);
    if (cause === "lost") (await topic.next()).lose();
    (await topic.next()).reject(status, code, { ...FENCED, ...(cause === "partial" ? { "pico-partial": "true" } : {}) });
    expect((await expectError(producer.flush(), code)).isOutcomeUnknown).toBe(true);
    expect(new Set(topic.appends.map(({ stamp, bodies }) => `${stamp} ${bodies}`)).size).toBe(1);
  });

  test("a fenced producer claims a higher epoch for all lanes, but only before its first acknowledgement", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B]);
    const producer = topic.handle.producer({ id: "p" });
    await writeKeys(producer, 10);
    (await topic.next()).reject(403, "fenced", FENCED);
    await topic.settle();
    topic.held[1]?.accept();
    (await topic.next()).reject(403, "fenced", FENCED);
    await Promise.all([producer.flush(), topic.acceptAll()]);
    expect(topic.appends.slice(2).map(({ stamp }) => stamp)).toEqual([0, 1].map((lane) => `p#${lane}/${2 ** 52 + 1}/0`));
    await producer.write("later");
    (await topic.next()).reject(403, "fenced", { "pico-producer-epoch": String(2 ** 52 + 2) });
    await expectError(producer.flush(), "fenced");
  });

  test("a first request may claim an epoch even if another node has responded sooner", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B]);
    const producer = topic.handle.producer({ id: "p" });
    await writeKeys(producer, 10);
    (await topic.next()).accept();
    (await topic.next()).reject(403, "fenced", FENCED);
    await Promise.all([producer.flush(), topic.acceptAll()]);
    expect(producer.epoch).toBe(2 ** 52 + 1);
  });

  test("with a supplied epoch, a duplicate of a first attempt is a conflict", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const appended = topic.handle.producer({ id: "p", epoch: 0 }).append("a");
    (await topic.next()).accept({ isDuplicate: true });
    await expectError(appended, "conflict");
  });

  test("an abort rejects the records in flight and in the queue", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const stopping = new AbortController();
    const producer = topic.handle.producer({ id: "p", batchRecordsMax: 1, queueRecordsMax: 2, signal: stopping.signal });
    const outcomes = Promise.allSettled([...[1, 2, 3].map(() => producer.append({ key: "k" })), producer.close()]);
    await topic.settle();
    stopping.abort("stop");
    expect(await outcomes).toEqual(Array(4).fill({ status: "rejected", reason: "stop" }));
  });
});

describe("the queue", () => {
  test("write waits while it is full", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const producer = topic.handle.producer({ id: "p", queueRecordsMax: 2 });
    let queuedCount = 0;
    for (const body of "abc") void producer.write({ key: "k", body }).then(() => queuedCount++);
    await topic.settle();
    expect(queuedCount).toBe(2);
    await Promise.all([producer.close(), topic.acceptAll()]);
    expect([queuedCount, producer.durableCount]).toEqual([3, 3]);
    await expectError(producer.write("d"), "producer_closed");
  });

  test("flush waits for an earlier record even if later ones are durable", async () => {
    const topic = new ScriptedTopic("partitioned", [A, B]);
    const producer = topic.handle.producer({ id: "p" });
    await producer.write({ key: keyIn(0, 2) });
    const flushed = producer.flush().then(() => producer.pendingCount);
    await producer.write({ key: keyIn(1, 2) });
    await topic.settle();
    topic.held[1]?.accept();
    await topic.settle();
    expect([producer.pendingCount, producer.durableCount]).toEqual([1, 0]);
    await topic.acceptAll();
    expect(await flushed).toBe(0);
  });

  test("lingerMs holds a batch until it is full or flushed", async () => {
    const topic = new ScriptedTopic("elastic", unaddressed(1));
    const producer = topic.handle.producer({ id: "p", lingerMs: 60_000, batchRecordsMax: 2 });
    for (const body of "abc") await Promise.all([producer.write({ key: "k", body }), topic.acceptAll()]);
    expect(topic.appends.map(({ bodies }) => bodies.join(""))).toEqual(["ab"]);
    await Promise.all([producer.flush(), topic.acceptAll()]);
    expect(topic.appends).toHaveLength(2);
  });

  test.each([{ lanesMax: 0 }, { id: "x".repeat(1021) }, { isShared: true, epoch: 1 }])("invalid options are rejected (%#)", (options) => {
    expect(() => new ScriptedTopic("stream", [null]).handle.producer({ id: "p", ...options })).toThrow(/^option \w+ of a producer must be/);
  });
});
