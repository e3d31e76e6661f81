import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { utf8Decoder, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { isPicoError, unavailable } from "../../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { READER_TURN_BYTES } from "../../../../src/services/topics/read/turn-size.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { ownerOf } from "../../ownership/node-group.ts";
import { NAME, Reader, WideTopic } from "./wide-topic.ts";

setDefaultTimeout(120_000);

const PARTITIONS = 20;
const DISTANT_RETENTION = { ms: 86_400_000, bytes: 1024 * MIB };
const SWEEP_BYTES = PARTITIONS * READER_TURN_BYTES;

describe("a reader that is behind in many segments", () => {
  test.each([
    { partitions: 128, count: 40, bodyBytes: 16 * KIB, limits: { bytesMax: MIB } },
    { partitions: 128, count: 40, bodyBytes: 4 * KIB, limits: { recordsMax: 50 } },
    { partitions: 24, count: 2, bodyBytes: MIB, limits: {} },
  ])("fetches little more than it reads: %j", async ({ partitions, count, bodyBytes, limits }) => {
    using topic = await WideTopic.of(partitions, { retention: DISTANT_RETENTION });
    await topic.fill(count, bodyBytes);
    await topic.clock.advance(100);
    const reader = new Reader(limits);
    await reader.catchUp(topic.node(1));
    expect(reader.readBytes).toBe(partitions * count * bodyBytes);
    expect(topic.fetchedBytes / reader.readBytes).toBeWithin(0.5, 1.5);
  });

  test("reaches every partition in each sweep, although writers outpace it", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(10, 64 * KIB);
    const reader = new Reader({ bytesMax: MIB });
    for (let sweep = 1; sweep <= 2; sweep++) {
      reader.counts.clear();
      while (reader.readBytes < sweep * SWEEP_BYTES) {
        await reader.readPage(topic.node(1));
        await topic.fill(1, 64 * KIB);
      }
      expect(reader.counts.size).toBe(PARTITIONS);
    }
  });

  test("becomes up to date, although every partition grows between its pages", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(20, 10);
    const reader = new Reader({ recordsMax: 100 });
    for (let pages = 1; !(await reader.readPage(topic.node(1))).isUpToDate; pages++) {
      expect(pages).toBeLessThan(10);
      await topic.fill(1, 10);
    }
  });

  test("ends a turn by its bytes if small records are followed by large ones", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(16, 1);
    await topic.fill(8, 256 * KIB);
    const reader = new Reader({ recordsMax: 100, bytesMax: MIB });
    while (reader.readBytes < 1.5 * SWEEP_BYTES) await reader.readPage(topic.node(1));
    expect(reader.counts.size).toBe(PARTITIONS);
  });

  test("gives a busy partition its share, and the others their turns", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(250, 64 * KIB, topic.streams.slice(0, 1));
    await topic.fill(16, 64 * KIB);
    const reader = new Reader({ bytesMax: MIB });
    while (reader.readBytes < 1.5 * SWEEP_BYTES) await reader.readPage(topic.node(1));
    expect(reader.counts.size).toBe(PARTITIONS);
    expect(reader.counts.get(0)).toBeGreaterThan(50);
  });

  test("loses nothing to retention that follows a turn behind its average position", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(32, 64 * KIB);
    const reader = new Reader();
    while (!(await reader.readPage(topic.node(1))).isUpToDate) {
      const trimPoint = Math.floor((reader.readBytes / PARTITIONS - READER_TURN_BYTES) / (64 * KIB));
      if (trimPoint > 0) await topic.trim(trimPoint);
    }
    expect(reader.readBytes).toBe(PARTITIONS * 2 * MIB);
  });

  test.each([
    { edge: "is trimming", retention: DISTANT_RETENTION, start: 1 },
    { edge: "is about to trim by size", retention: { ms: null, bytes: 17 * KIB }, start: 0 },
    { edge: "is about to trim by age", retention: { ms: 1050, bytes: null }, start: 0 },
  ])("stays ahead of retention that $edge, at half the reader's speed", async ({ retention, start }) => {
    using topic = await WideTopic.of(PARTITIONS, { retention });
    await topic.fill(16, KIB);
    const limits = { recordsMax: 2 * PARTITIONS };
    // This reader leaves a sweep behind, which was planned when there was more room.
    await new Reader(limits).readPage(topic.node(1));
    await topic.clock.advance(1000);
    await topic.trim(start);
    const reader = new Reader(limits);
    for (let pages = 1; !(await reader.readPage(topic.node(1))).isUpToDate; pages++) await topic.trim(start + pages);
    expect([...reader.counts.values()]).toEqual(Array(PARTITIONS).fill(16 - start));
  });

  test("is told of a trim in the partitions that wait, which keep their turns", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(20, 64 * KIB);
    const reader = new Reader({ bytesMax: MIB });
    await reader.readPage(topic.node(1));
    const started = new Set(reader.counts.keys());
    await topic.trim(10);
    const error = await reader.readPage(topic.node(1)).catch((thrown: unknown) => thrown);
    if (!isPicoError(error, "offset_gone")) throw new Error("the trim was not reported");
    reader.from = { position: String(error.details.position) };
    const { records } = await reader.readPage(topic.node(1));
    expect(records.filter(({ segmentId }) => started.has(segmentId)).length).toBe(0);
  });

  test("gets every record once if its pages go to different nodes", async () => {
    using topic = await WideTopic.of(PARTITIONS, { nodeCount: 3 });
    await topic.fill(12, 64 * KIB);
    const reader = new Reader({ bytesMax: MIB });
    for (let page = 0; !(await reader.readPage(topic.node(1 + (page % 3)))).isUpToDate; page++) expect(page).toBeLessThan(40);
    expect([...reader.counts.values()]).toEqual(Array(PARTITIONS).fill(12));
  });

  test("goes on with the other partitions if an owner stops responding", async () => {
    using topic = await WideTopic.of(2 * PARTITIONS, { nodeCount: 2 });
    await topic.fill(12, 32 * KIB);
    const reader = new Reader({ bytesMax: MIB });
    await reader.readPage(topic.node(1));
    const outage = spyOn(topic.node(2).peers, "serve").mockImplementation(() => Promise.reject(unavailable("the node is unreachable")));
    const reachable = topic.streams.flatMap((name, id) => (ownerOf(topic.node(1), name) === 1 ? [id] : []));
    expect(reachable.length).toBe(PARTITIONS);
    while (reachable.some((id) => reader.counts.get(id) !== 12)) expect((await reader.readPage(topic.node(1))).isUpToDate).toBe(false);
    outage.mockRestore();
    await reader.catchUp(topic.node(1));
    expect([...reader.counts.values()]).toEqual(Array(2 * PARTITIONS).fill(12));
  });

  test("waits only once in each page for an owner that does not respond", async () => {
    using topic = await WideTopic.of(2 * PARTITIONS, { nodeCount: 2 });
    await topic.fill(4, 10);
    using outage = spyOn(topic.node(2).peers, "serve").mockImplementation(() => Promise.reject(unavailable("the request timed out")));
    const reader = new Reader({ recordsMax: 50 });
    while (reader.readBytes < PARTITIONS * 4 * 10) {
      outage.mockClear();
      await reader.readPage(topic.node(1));
      expect(outage).toHaveBeenCalledTimes(1);
    }
  });

  test("keeps each key in order across splits", async () => {
    using topic = await WideTopic.of(20, { isElastic: true });
    const { topics } = topic.node(1);
    const keys = Array.from({ length: 200 }, (_, index) => `key-${index}`);
    for (let step = 0; step < 4; step++) {
      const records = keys.map((key) => ({ ...record(String(step)), key: utf8Encoder.encode(key) }));
      const routing = { partitionCount: null, listener: "pico", mayRedirect: false } as const;
      await settled(topics.append({ name: NAME, records, producer: null, mimeType: null, ...routing }));
      await settled(topics.reshape(NAME, [7 * step]));
    }
    const reader = new Reader({ recordsMax: 30 });
    const steps = new Map<string, string>();
    for (let isUpToDate = false; !isUpToDate; ) {
      const page = await reader.readPage(topic.node(1));
      for (const { record } of page.records) {
        const key = utf8Decoder.decode(record.key ?? undefined);
        steps.set(key, (steps.get(key) ?? "") + utf8Decoder.decode(record.body ?? undefined));
      }
      isUpToDate = page.isUpToDate;
    }
    expect([...steps.values()]).toEqual(keys.map(() => "0123"));
  });

  test("gets a backlog that fits in a page by time", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    for (const name of topic.streams.toReversed()) {
      await topic.fill(1, 10, [name]);
      await topic.clock.advance(1);
    }
    const { records, isUpToDate } = await new Reader().readPage(topic.node(1));
    expect(records.map(({ segmentId }) => segmentId)).toEqual([...topic.streams.keys()].reverse());
    expect(isUpToDate).toBe(true);
  });
});

test("live readers of many segments that ask together share one message to the owner", async () => {
  using topic = await WideTopic.of(PARTITIONS);
  const readers = [new Reader(), new Reader(), new Reader()];
  for (const reader of readers) await reader.catchUp(topic.node(1));
  await topic.fill(1, 10);
  const send = spyOn(topic.node(1).topics.dispatcher, "send");
  const pages = await Promise.all(readers.map((reader) => reader.readPage(topic.node(1))));
  expect(pages.map(({ records }) => records.length)).toEqual(readers.map(() => PARTITIONS));
  expect(send).toHaveBeenCalledTimes(1);
});

test("live readers share one read although their position is from another node", async () => {
  using topic = await WideTopic.of(PARTITIONS, { nodeCount: 2 });
  const readers = [new Reader(), new Reader(), new Reader()];
  const readNewRecords = async (nodeId: number): Promise<string[]> => {
    await topic.fill(1, 10, topic.streams.slice(0, 2));
    using send = spyOn(topic.node(nodeId).topics.dispatcher, "send");
    const pages = await Promise.all(readers.map((reader) => reader.readPage(topic.node(nodeId))));
    expect(pages.map(({ records }) => records.length)).toEqual([2, 2, 2]);
    return send.mock.calls.map(([operation]) => operation);
  };
  await readNewRecords(1);
  expect(await readNewRecords(2)).toEqual(["locate", "read"]);
  expect(await readNewRecords(1)).toEqual(["read"]);
  expect(await readNewRecords(2)).toEqual(["read"]);
});
