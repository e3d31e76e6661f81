import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { createStream, deleteRecords, fetchAll, fetchFrom, listOffset, produce } from "../data/requests.ts";
import { textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

setDefaultTimeout(180_000);

/** Longer than any test may take. */
const LONG_WAIT = { minBytes: 1, maxWaitMs: 600_000 };

let node: KafkaNode;
let client: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

async function untilWaiting(name: string): Promise<void> {
  const url = `${node.http.admin}/admin/streams/${name}`;
  await eventually(async () => (await (await fetch(url)).text()).includes('"liveReads":1'));
}

describe("offsets", () => {
  test("a fetch reports the watermarks, and is out of range at both ends", async () => {
    await createStream(node, "range");
    await produce(client, "range", ["a", "b", "c"]);
    expect(await deleteRecords(client, "range", 1)).toBe(1);
    const at = (offset: number | bigint) => fetchFrom(client, { topic: "range", offset }, { isolationLevel: 1 });
    const watermarks = { highWatermark: 3, lastStableOffset: 3, logStartOffset: 1, abortedTransactions: [] };
    expect(await at(1)).toMatchObject({ ...watermarks, values: ["b", "c"] });
    expect(await at(3)).toMatchObject({ ...watermarks, error: "NONE", values: [] });
    for (const offset of [-1, 0, 4, 2n ** 63n - 1n])
      expect(await at(offset)).toMatchObject({ error: "OFFSET_OUT_OF_RANGE", highWatermark: -1 });
  });

  test("a negative offset is out of range even if the response is full", async () => {
    await createStream(node, "negative", { "Pico-Partitions": "2" });
    await produce(client, "negative", ["a"]);
    const positions = [0, -2].map((offset, partition) => ({ topic: "negative", partition, offset }));
    expect(await fetchAll(client, positions, { maxBytes: 0 })).toMatchObject([{ values: ["a"] }, { error: "OFFSET_OUT_OF_RANGE" }]);
  });

  test("DeleteRecords never moves back or beyond the tail", async () => {
    await createStream(node, "trimmed");
    await produce(client, "trimmed", ["a", "b", "c"]);
    const results = [];
    for (const offset of [2, 1, 4, -2, -1]) results.push(await deleteRecords(client, "trimmed", offset));
    expect(results).toEqual([2, 2, "OFFSET_OUT_OF_RANGE", "OFFSET_OUT_OF_RANGE", 3]);
  });

  test("ListOffsets finds both ends, a time and the highest time", async () => {
    await createStream(node, "times");
    const list = (...times: number[]) => Promise.all(times.map((time) => listOffset(client, "times", time)));
    expect(await list(-1, -2, -3, 0)).toEqual([
      [0, -1],
      [0, -1],
      [-1, -1],
      [-1, -1],
    ]);
    await produce(client, "times", ["a", "b", "c", "d", "e"], { timestampsMs: [10, 50, 20, 40, 40] });
    expect(await list(-1, -2, -3, 10, 15, 51)).toEqual([
      [5, -1],
      [0, -1],
      [1, 50],
      [0, 10],
      [1, 50],
      [-1, -1],
    ]);
    await deleteRecords(client, "times", 2);
    expect(await list(-2, -3, 30, 45, -4)).toEqual([[2, -1], [3, 40], [3, 40], [-1, -1], "UNSUPPORTED_VERSION"]);
    expect(await listOffset(client, "times", -3, 6)).toBe("UNSUPPORTED_VERSION");
    expect(await listOffset(client, "missing", -1)).toBe("UNKNOWN_TOPIC_OR_PARTITION");
  });

  test("every leader epoch ends at the tail", async () => {
    await createStream(node, "epochs");
    await produce(client, "epochs", ["a", "b"]);
    const topics = [{ topic: "epochs", partitions: [{ partition: 0, leaderEpoch: 7 }] }];
    const response = await client.request("OffsetForLeaderEpoch", 4, { topics });
    expect(response.topics[0]?.partitions).toEqual([{ errorCode: 0, partition: 0, leaderEpoch: 7, endOffset: 2 }]);
  });
});

describe("limits", () => {
  test("only the first record of a response may exceed them", async () => {
    await createStream(node, "large", { "Pico-Partitions": "3" });
    for (const partition of [1, 2]) await produce(client, "large", ["x".repeat(500), "y"], { partition });
    const positions = [0, 1, 2].map((partition) => ({ topic: "large", partition, offset: 0 }));
    const small = positions.map((position) => ({ ...position, bytesMax: 200 }));
    using other = await node.connect();
    for (const partitions of [await fetchAll(client, positions, { maxBytes: 1 }), await fetchAll(other, small)]) {
      expect(partitions.map(({ records, highWatermark }) => [records.length, highWatermark])).toEqual([
        [0, 0],
        [1, 2],
        [0, 2],
      ]);
    }
  });

  test("they count Kafka's framing, and no record is skipped", async () => {
    await createStream(node, "framing");
    // With this setting the batch is converted. One that is stored as it was sent is returned whole, as in Kafka.
    await fetch(`${node.http.pico}/_streams/framing`, { method: "PATCH", body: JSON.stringify({ kafkaTimestampType: "LogAppendTime" }) });
    const headers = Array(100).fill({ name: "", value: null });
    await produce(client, "framing", Array(50).fill({ ...textRecord("a"), headers }));
    for (let offset = 0; offset < 50; ) {
      const { sizeBytes, records } = await fetchFrom(client, { topic: "framing", offset, bytesMax: 2000 });
      expect(sizeBytes).toBeLessThanOrEqual(2000);
      expect(records.length).toBeGreaterThan(0);
      for (const record of records) expect(record.offset).toBe(offset++);
    }
  });

  test("the server's own limit starves no partition", async () => {
    await createStream(node, "fair", { "Pico-Partitions": "2" });
    for (const partition of [0, 1]) await produce(client, "fair", ["x".repeat(2 * MIB + KIB)], { partition, compression: "zstd" });
    const positions = [0, 1].map((partition) => ({ topic: "fair", partition, offset: 0, bytesMax: 8 * MIB }));
    for (const served = new Set<number>(); served.size < 2; ) {
      const withRecords = (await fetchAll(client, positions)).filter(({ sizeBytes }) => sizeBytes > 0);
      expect(withRecords).toHaveLength(1);
      served.add(withRecords[0]?.partitionIndex ?? -1);
    }
  });
});

describe("a consumer that is catching up", () => {
  const RECORD_BYTES = 30 * KIB;
  const bytesMax = 4 * RECORD_BYTES;

  /** Fetches the first three of twelve records, so that the node prepares the next three. */
  async function startReading(topic: string, letter = "a"): Promise<string[]> {
    await createStream(node, topic);
    const values = Array.from({ length: 12 }, (_, offset) => String(offset).padEnd(RECORD_BYTES, letter));
    for (const value of values) await produce(client, topic, [value]);
    expect((await fetchFrom(client, { topic, offset: 0, bytesMax })).values).toEqual(values.slice(0, 3));
    return values;
  }

  test("gets each record once, within the limits of each fetch", async () => {
    const values = await startReading("behind");
    expect((await fetchFrom(client, { topic: "behind", offset: 3, bytesMax })).values).toEqual(values.slice(3, 6));
    expect((await fetchFrom(client, { topic: "behind", offset: 6, bytesMax }, { maxBytes: 1 })).values).toEqual(values.slice(6, 7));
    await startReading("ahead");
    await fetchFrom(client, { topic: "behind", offset: 0, bytesMax });
    const positions = ["ahead", "behind"].map((topic) => ({ topic, offset: 3, bytesMax }));
    const [, second] = await fetchAll(client, positions, { maxBytes: 5 * RECORD_BYTES });
    expect(second).toMatchObject({ error: "NONE", values: [] });
    expect((await fetchFrom(client, { topic: "behind", offset: 3, bytesMax: 1 })).values).toEqual(values.slice(3, 4));
  });

  test("gets no record that was trimmed or deleted since its last fetch", async () => {
    await startReading("outrun");
    await deleteRecords(client, "outrun", 4);
    expect((await fetchFrom(client, { topic: "outrun", offset: 3, bytesMax })).error).toBe("OFFSET_OUT_OF_RANGE");
    await startReading("replaced");
    await client.request("DeleteTopics", 5, { topicNames: ["replaced"], timeoutMs: 30_000 });
    const values = await startReading("replaced", "b");
    expect((await fetchFrom(client, { topic: "replaced", offset: 3, bytesMax })).values).toEqual(values.slice(3, 6));
  });
});

describe("a wait", () => {
  test("ends when any partition gets a record, and then leaves the others", async () => {
    for (const name of ["idle", "busy"]) await createStream(node, name);
    using consumer = await node.connect();
    const waiting = fetchAll(
      consumer,
      [
        { topic: "idle", offset: 0 },
        { topic: "busy", offset: 0 },
      ],
      LONG_WAIT,
    );
    await untilWaiting("busy");
    await fetch(`${node.http.pico}/busy`, { method: "POST", body: "a" });
    expect(await waiting).toMatchObject([{ values: [] }, { values: ["a"], highWatermark: 1 }]);
    expect(await (await fetch(`${node.http.admin}/admin/streams/idle`)).text()).toContain('"liveReads":0');
  });

  test("collects records until there are minBytes", async () => {
    await createStream(node, "slow");
    using consumer = await node.connect();
    const waiting = fetchFrom(consumer, { topic: "slow", offset: 0 }, { ...LONG_WAIT, minBytes: 1000 });
    const values = ["a", "b", "c".repeat(1000)];
    for (const value of values) {
      await untilWaiting("slow");
      await produce(client, "slow", [value]);
    }
    expect((await waiting).values).toEqual(values);
  });

  test("lasts maxWaitMs on an idle or closed stream", async () => {
    await createStream(node, "open");
    await createStream(node, "ended", { "Pico-Closed": "true" });
    for (const topic of ["open", "ended"]) {
      const startedMs = performance.now();
      expect(await fetchFrom(client, { topic, offset: 0 }, { minBytes: 1, maxWaitMs: 50 })).toMatchObject({ error: "NONE", values: [] });
      expect(performance.now() - startedMs).toBeGreaterThan(45);
    }
  });

  test("ends when the stream is deleted, and does not begin after an error", async () => {
    await createStream(node, "doomed");
    using consumer = await node.connect();
    const waiting = fetchFrom(consumer, { topic: "doomed", offset: 0 }, LONG_WAIT);
    await untilWaiting("doomed");
    await fetch(`${node.http.pico}/doomed`, { method: "DELETE" });
    expect((await waiting).error).toBe("UNKNOWN_TOPIC_OR_PARTITION");
    expect((await fetchFrom(consumer, { topic: "doomed", offset: 0 }, LONG_WAIT)).error).toBe("UNKNOWN_TOPIC_OR_PARTITION");
  });
});
