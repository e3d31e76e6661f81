/** A fleet of devices, each a producer with its own id. The ids are long, so that few of them exceed the slots that every stream has. */
import { expect, spyOn, test } from "bun:test";
import {
  PRODUCER_ID_BYTES_MAX,
  PRODUCER_KEYS_MAX,
  PRODUCER_RETRY_MS,
  PRODUCER_SLOT_BYTES,
  PRODUCER_SLOTS_MIN,
} from "../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { PRODUCER_MEMORY_BYTES, TailFold } from "../../../src/engine/records/tail-fold.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { randomBelow } from "../../../src/lib/random.ts";
import { streamsOf } from "../../../src/services/cluster/units.ts";
import { ProducerMemory } from "../../../src/services/streams/sessions/producer-memory.ts";
import { codeOf } from "../../support/code-of.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodies, NodeGroup, propose } from "../ownership/node-group.ts";

const TOPIC = "/telemetry";
const SLOTS_PER_ID = PRODUCER_ID_BYTES_MAX / PRODUCER_SLOT_BYTES;
/** More devices than the slots of one stream hold. */
const DEVICE_COUNT = PRODUCER_SLOTS_MIN / SLOTS_PER_ID + 75;

const longId = (device) => `${device}`.padEnd(PRODUCER_ID_BYTES_MAX, "x");
const devices = (from, count) => Array.from({ length: count }, (_, at) => from + at);
const reportOf = (device, seq, keys = [`device-${device}`]) => ({ id: longId(device), seq, keys, label: `${device}/${seq}` });
const bodiesOfReport = ({ label, keys }) => keys.map((_, at) => `${label}/${at}`);

async function startTopic(nodes, shape, settings = {}) {
  const topic = {
    node: await nodes.start(1, settings),
    active: () => topic.node.metadata.view.topics.activeOf(topic.node.metadata.view.topics.byName(TOPIC)),
    reshape: (...entries) =>
      settled(
        topic.node.topics.reshape(
          TOPIC,
          entries.map(({ segment }) => segment.segmentId),
        ),
      ),
    send(report) {
      const records = bodiesOfReport(report).map((body, at) => {
        const key = report.keys[at];
        return { key: key === null ? null : Buffer.from(key), headers: [], body: Buffer.from(body) };
      });
      const producer = { producerId: report.id, producerEpoch: 0n, seq: BigInt(report.seq) };
      const request = { name: TOPIC, records, producer, partitionCount: null, mimeType: null, listener: "pico", mayRedirect: false };
      return topic.node.topics.append({ ...request, isGapless: report.isGapless });
    },
    sendAll: (reports) => settled(Promise.all(reports.map(topic.send))),
    /** Kills the node. Another one takes its WAL over, or the same one replays it. */
    async crash(nodeId) {
      topic.node.abandon();
      topic.node = await nodes.start(nodeId, settings);
      const { view } = topic.node.metadata;
      await nodes.until("the recovery", () => [...view.unendedRegistrations()].length === 1);
    },
    async producerCounts() {
      const counts = [];
      for (const { name, streamId } of topic.active()) {
        await settled(topic.node.streams.head(name));
        counts.push(topic.node.streams.inspect(streamId).producers.size);
      }
      return counts;
    },
    async stored() {
      const all = [];
      for (const { name } of streamsOf(topic.node.metadata.view, TOPIC)) all.push(...(await bodies(topic.node, name)));
      return all.sort();
    },
  };
  await settled(topic.node.topics.create({ name: TOPIC, contentType: "text/plain", retention: undefined, shape }));
  return topic;
}

const sum = (counts) => counts.reduce((total, count) => total + count, 0);

test("a fleet fits into the first segment, is divided by splits, and has its retries recognized throughout", async () => {
  using nodes = new NodeGroup();
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 });
  const reports = devices(0, DEVICE_COUNT).map((device) => reportOf(device, 0));
  await topic.sendAll(reports);
  await topic.crash(1);
  for (let splits = 0; splits < 3; splits++) await topic.reshape(topic.active().toSorted((a, b) => a.streamId - b.streamId)[0]);
  expect(sum(await topic.producerCounts())).toBe(DEVICE_COUNT);
  // The sealed segments keep no copies in memory.
  expect(topic.node.streams.producerStats.count).toBe(DEVICE_COUNT);
  reports.push(...devices(DEVICE_COUNT, 50).map((device) => reportOf(device, 0)));
  await topic.sendAll(reports);
  while (topic.active().length > 1) await topic.reshape(...topic.active().slice(0, 2));
  await topic.crash(2);
  await topic.sendAll(reports);
  expect(await topic.stored()).toEqual(reports.flatMap(bodiesOfReport).sort());
});

test.each([
  ["a restart", 1],
  ["a takeover", 2],
])("%s keeps the producers of active segments only", async (_, nodeId) => {
  using nodes = new NodeGroup();
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 });
  await topic.sendAll(devices(0, 20).map((device) => reportOf(device, 0)));
  await topic.reshape(topic.active()[0]);
  await topic.reshape(...topic.active());
  await topic.crash(nodeId);
  const counts = [];
  for (const { name, streamId } of streamsOf(topic.node.metadata.view, TOPIC)) {
    await settled(topic.node.streams.head(name));
    counts.push(topic.node.streams.inspect(streamId).producers.size);
  }
  // The first segment's producers came with its appends, and the others' with their first states.
  expect(counts.slice(1)).toEqual([0, 0, 20]);
});

test("a merge is refused if the node has no room for the copies that it makes", async () => {
  using nodes = new NodeGroup();
  const producersBytesMax = 2 * DEVICE_COUNT * SLOTS_PER_ID * PRODUCER_MEMORY_BYTES;
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 }, { budgets: { ...AMPLE_BUDGETS, producersBytesMax } });
  await topic.sendAll(devices(0, DEVICE_COUNT).map((device) => reportOf(device, 0)));
  await topic.reshape(topic.active()[0]);
  await expect(topic.reshape(...topic.active())).rejects.toThrow("together they have more than");
});

test("a merge that would be refused does not move a segment, and one that fits does", async () => {
  using nodes = new NodeGroup();
  const budgets = { ...AMPLE_BUDGETS, producersBytesMax: 2 * DEVICE_COUNT * SLOTS_PER_ID * PRODUCER_MEMORY_BYTES };
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 }, { budgets });
  await topic.sendAll(devices(0, DEVICE_COUNT).map((device) => reportOf(device, 0)));
  await topic.reshape(topic.active()[0]);
  await nodes.startReachable(2, { budgets });
  const { metadata } = topic.node;
  const ownerIds = () => topic.active().map((entry) => metadata.view.ownerOf(entry)?.owner.name.nodeId);
  const { streamId } = topic.active()[1];
  await propose(topic.node, { type: "start_transfer", streamId, toNodeId: 2, deadlineMs: Math.ceil(metadata.databaseNowMs()) + 30_000 });
  await nodes.until("the move", () => ownerIds()[1] === 2);
  const merge = async () => {
    let result = null;
    const segmentIds = topic.active().map(({ segment }) => segment.segmentId);
    void topic.node.topics.reshape(TOPIC, segmentIds).then(
      () => (result = "merged"),
      (error) => (result = error.message),
    );
    await nodes.until("the decision", () => result !== null);
    return result;
  };
  expect(await merge()).toContain("together they have more than");
  expect(ownerIds()).toEqual([1, 2]);
  Object.defineProperty(topic.node.streams.segments.deps.producers, "mergedSlotsMax", { value: DEVICE_COUNT * SLOTS_PER_ID });
  expect(await merge()).toBe("merged");
  expect(ownerIds()).toEqual([1]);
});

test("reshapes that start together wait for an upload once they have passed on many producers", async () => {
  using nodes = new NodeGroup();
  const topic = await startTopic(nodes, { minSegments: 4, maxSegments: 8 });
  const keys = devices(0, 64).map(String);
  await topic.sendAll(devices(0, 400).map((device) => reportOf(device, 0, keys)));
  const { promise, resolve } = Promise.withResolvers();
  const upload = spyOn(topic.node.engine, "uploadNow").mockReturnValue(promise);
  const splits = topic.active().map(({ segment }) => topic.node.topics.reshape(TOPIC, [segment.segmentId]));
  await nodes.until("two splits", () => topic.active().length >= 6);
  await quiet();
  expect(topic.active()).toHaveLength(6);
  resolve();
  await settled(Promise.all(splits));
  expect(upload).toHaveBeenCalledTimes(1);
});

test("a node over its budget forgets idle devices whose id is their key, but no Durable Streams producer", async () => {
  using nodes = new NodeGroup();
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 });
  await topic.sendAll(devices(0, 20).map((device) => ({ ...reportOf(device, 0, [longId(device)]), isGapless: device < 5 })));
  await topic.crash(1);
  await topic.reshape(topic.active()[0]);
  await topic.reshape(...topic.active());
  await topic.crash(2);
  await topic.producerCounts();
  const [entry] = topic.active();
  const tail = new TailFold({ ...emptyTailState(), producers: topic.node.streams.inspect(entry.streamId).producers });
  let monotonicMs = 0;
  const memory = new ProducerMemory({ monotonicMs: () => monotonicMs }, silentLog, 0);
  memory.update({ entry, tail });
  monotonicMs += PRODUCER_RETRY_MS;
  memory.forgetIdleProducers(topic.node.metadata.databaseNowMs() + 50 * 60_000);
  expect(tail.producers.size).toBe(20);
  monotonicMs += PRODUCER_RETRY_MS;
  memory.forgetIdleProducers(topic.node.metadata.databaseNowMs() + 61 * 60_000);
  expect([...tail.producers.keys()].sort()).toEqual(devices(0, 5).map(longId));
});

test("a partition takes a fleet too", async () => {
  using nodes = new NodeGroup();
  const topic = await startTopic(nodes, { partitions: 2 });
  const reports = devices(0, DEVICE_COUNT).map((device) => reportOf(device, 0, ["site"]));
  await topic.sendAll(reports);
  await topic.crash(2);
  await topic.sendAll(reports);
  expect(await topic.stored()).toEqual(reports.flatMap(bodiesOfReport).sort());
});

test("a split is refused if the segments would repeat more producers than the node has room for, even if they are not open", async () => {
  using nodes = new NodeGroup();
  const producersBytesMax = 2.5 * DEVICE_COUNT * SLOTS_PER_ID * PRODUCER_MEMORY_BYTES;
  const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 8 }, { budgets: { ...AMPLE_BUDGETS, producersBytesMax } });
  const keys = devices(0, PRODUCER_KEYS_MAX + 1).map(String);
  await topic.sendAll(devices(0, DEVICE_COUNT).map((device) => reportOf(device, 0, keys)));
  await topic.reshape(topic.active()[0]);
  await expect(topic.reshape(topic.active()[0])).rejects.toThrow("write with many keys or none");
  await topic.sendAll([reportOf(DEVICE_COUNT, 0)]);
  expect(sum(await topic.producerCounts())).toBe(2 * DEVICE_COUNT + 1);
});

test.each([1, 2, 3])(
  "any earlier request may come again at any time, and a device with one key has one segment (seed %d)",
  async (seed) => {
    using nodes = new NodeGroup();
    const random = new SeededRandom(seed);
    const below = (count) => randomBelow(random, count);
    const topic = await startTopic(nodes, { minSegments: 1, maxSegments: 16 });
    // A device has one key, a few, too many to remember, or none.
    const keyCounts = [1, 3, 4 * PRODUCER_KEYS_MAX, 0];
    const sent = [];
    let nodeId = 1;
    for (let seq = 0; seq < 24; seq++) {
      const reports = devices(0, 12)
        .filter(() => below(3) > 0)
        .map((device) => {
          const keyCount = keyCounts[device % keyCounts.length];
          const keys = devices(0, 1 + below(2)).map(() => (keyCount === 0 ? null : `${device}-${below(keyCount)}`));
          return { ...reportOf(device, seq, keys), id: `device-${device}` };
        });
      await topic.sendAll(reports);
      sent.push(...reports);
      if (below(4) === 0) await settled(topic.node.engine.uploadNow());
      if (below(8) === 0) nodeId += 1;
      if (below(6) === 0) await topic.crash(nodeId);
      const active = topic.active();
      const at = below(active.length);
      await topic.reshape(...active.slice(at, at + (active.length > 8 || below(3) === 0 ? 2 : 1)));
      const repeats = devices(0, 20).map(() => sent[below(sent.length)]);
      const codes = await settled(Promise.all(repeats.map((report) => codeOf(() => topic.send(report)))));
      expect(codes.filter((code) => code !== null && code !== "stale_sequence")).toEqual([]);
    }
    expect(await topic.stored()).toEqual(sent.flatMap(bodiesOfReport).sort());
    await topic.producerCounts();
    const holders = topic.active().filter(({ streamId }) => topic.node.streams.inspect(streamId).producers.has("device-0"));
    expect(holders).toHaveLength(1);
  },
);
