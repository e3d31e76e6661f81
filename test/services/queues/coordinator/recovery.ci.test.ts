import { expect, spyOn, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { UNKNOWN_SEND_TIME } from "../../../../src/services/queues/state/format/record.ts";
import { QUEUE_RECORD } from "../../../../src/services/queues/state/format/record-format.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { ADDED_DEFAULTS } from "../../../../src/wire/queue-settings.ts";
import { settled } from "../../../support/manual-clock.ts";
import { append, entryOf, NodeGroup } from "../../ownership/node-group.ts";
import { lookupsOfSegment } from "../stream-lookups.ts";

const NEVER = new AbortController().signal;

async function receive({ queues }: NodeCore): Promise<number[]> {
  const { messages } = await queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, NEVER);
  return messages.map(({ record }) => record.offset);
}

/** The second node takes no streams. */
async function start(nodes: NodeGroup): Promise<NodeCore> {
  const node = await nodes.start(1);
  await nodes.start(2, { slots: 0 });
  await nodes.clock.advance(2000);
  return node;
}

test("after a restore, the messages that reuse the offsets of lost records are delivered", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await settled(node.queues.create("jobs", {}));
  await append(node, "/jobs", "survives");
  // The copy of the queue's stream is newer than that of the source: offsets 0 to 2 are settled, and 3 is leased.
  const { streamId } = entryOf(node, "/jobs");
  const entries = [[streamId, 3, 1, 1, 1, 1, Number.MAX_SAFE_INTEGER, 1, 1, 0, null]];
  await append(node, "queue jobs", JSON.stringify({ version: 1, cursors: [[streamId, 4, null]], entries }));
  for (const each of nodes.nodes) each.abandon();
  await nodes.clock.advance(10_000);
  node = await start(nodes);
  for (const body of ["a", "b", "c"]) await append(node, "/jobs", body);
  expect(await settled(receive(node))).toEqual([1, 2, 3]);
});

test("a receive without a wait waits for a read of the source that is slow", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await settled(node.queues.create("jobs", {}));
  await append(node, "/jobs", "a");
  const read = node.streams.read.bind(node.streams);
  const slow = Promise.withResolvers<void>();
  node.streams.read = (request) => slow.promise.then(() => read(request));
  const received = receive(node);
  await nodes.clock.advance(3000);
  slow.resolve();
  expect(await settled(received)).toEqual([0]);
});

test("a large snapshot is written in parts, and the changes between them survive a restart", async () => {
  using nodes = new NodeGroup();
  let node = await nodes.start(1);
  const { queueId } = await settled(node.queues.create("jobs", { ordered: true }));
  const appendRecords = node.streams.append.bind(node.streams);
  const bytes = { inFlight: 0, peak: 0 };
  node.streams.append = async (request) => {
    const size = request.name === "queue jobs" ? ([...request.records][0]?.body?.length ?? 0) : 0;
    bytes.inFlight += size;
    bytes.peak = Math.max(bytes.peak, bytes.inFlight);
    return appendRecords(request).finally(() => {
      bytes.inFlight -= size;
    });
  };
  const count = 40_000;
  const records = Array.from({ length: count }, (_, at) => ({ key: Buffer.from(`${at}`), headers: [], body: null }));
  await settled(node.queues.send("jobs", records));
  const acked = new Set<number>();
  let leasedCount = 0;
  while (leasedCount < count) {
    const { messages } = await settled(node.queues.receive("jobs", { max: 1000, waitMs: 0, leaseMs: 3_600_000 }, NEVER));
    const finished = messages.filter(({ record }) => record.offset % 10 === 0);
    await settled(node.queues.settle("jobs", { ack: finished.map(({ receipt }) => receipt) }));
    for (const { record } of finished) acked.add(record.offset);
    leasedCount += messages.length;
  }
  await nodes.until("the snapshot is complete", () => (node.metadata.view.streamById(queueId)?.startOffset ?? 0) > 0);
  expect(bytes.peak).toBeLessThan(1_500_000);
  node.abandon();
  node = await nodes.start(1);
  expect(await settled(node.queues.describe("jobs"))).toMatchObject({ ready: 0, leased: count - acked.size });
});

test("dead letters are stored in the order in which they died, whichever is read first", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await settled(node.queues.create("jobs", {}));
  await settled(node.queues.send("jobs", Array(100).fill({ key: null, headers: [], body: null })));
  const { messages } = await settled(node.queues.receive("jobs", { max: 100, waitMs: 0, leaseMs: null }, NEVER));
  const read = node.streams.read.bind(node.streams);
  const slow = Promise.withResolvers<void>();
  node.streams.read = (request) => (request.from === 0 ? slow.promise.then(() => read(request)) : read(request));
  await settled(node.queues.settle("jobs", { reject: messages.filter(({ record }) => record.offset % 99 === 0) }));
  await nodes.clock.advance(100);
  slow.resolve();
  const letters = await settled(node.queues.deadLetters("jobs", null, 10));
  expect(letters.messages.map(({ record }) => record.offset)).toEqual([0, 99]);
});

test("the stored form of version 1 is read, and a snapshot keeps its rows", () => {
  const entries = [
    [7, 0, 2, 1, 1, 5, 9000, 1000, 900, 0, null],
    [7, 2, 1, 2, 3, 4, 0, 1000, 900, 0, "failed"],
    [7, 4, 1, 0, 2, 3, 8000, 1000, 950, 77, null],
  ];
  const head = { config: { settings: {} }, totals: { dead: 1, lost: 2, lastBatch: 3 }, cursors: [[7, 40, null]] };
  const snapshot = [head, { entries }, { blocks: [[7, 32, -2147483647, 50_000]] }, { ids: [["digest", 900]] }];
  const state = new QueueState(lookupsOfSegment());
  const settledLater = [{ entries: [[7, 3, 1, 0, 0, 0, 0, 0, 900, 0, null]] }, { settled: [[7, 3, 1]] }];
  for (const record of JSON.parse(JSON.stringify([...snapshot, ...settledLater]))) state.apply(QUEUE_RECORD.decode(record));
  state.finishLoad(2000);
  expect(state.count(2000)).toEqual({ ready: 0, leased: 2, delayed: 3, oldestAgeMs: 1100 });
  const completed = [
    { ...head, config: { settings: { ...ADDED_DEFAULTS, hideErrors: undefined } } },
    { atMs: 2000, entries: entries.map((row) => [...row, UNKNOWN_SEND_TIME]) },
  ];
  expect<unknown>(
    Array.from(
      state.snapshot(() => 2000),
      QUEUE_RECORD.encode,
    ),
  ).toEqual([...completed, ...snapshot.slice(2)]);
});

test("after a restore, the cancel of a lost job does not skip the job that reuses its offset", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await settled(node.queues.create("jobs", {}));
  const { streamId } = entryOf(node, "/jobs");
  await append(node, "queue jobs", JSON.stringify({ version: 2, cursors: [[streamId, 0, null]], marks: [[streamId, 1, "skip"]] }));
  for (const each of nodes.nodes) each.abandon();
  await nodes.clock.advance(10_000);
  node = await start(nodes);
  for (const body of ["a", "b", "c"]) await append(node, "/jobs", body);
  expect(await settled(receive(node))).toEqual([0, 1, 2]);
});

async function restart(nodes: NodeGroup): Promise<NodeCore> {
  for (const each of nodes.nodes) each.abandon();
  await nodes.clock.advance(10_000);
  return start(nodes);
}

test("a job of version 1 whose record cannot be read at the load is not taken to outlast the retention", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await settled(node.queues.create("jobs", {}));
  await append(node, "/jobs", "a");
  const { streamId } = entryOf(node, "/jobs");
  await settled(node.topics.changeStream(streamId, { kind: "retention", retention: { ms: 86_400_000 } }));
  const entries = [[streamId, 0, 1, 0, 0, 0, 0, 0, 1, 0, null]];
  await append(node, "queue jobs", JSON.stringify({ version: 1, cursors: [[streamId, 1, null]], entries }));
  node = await restart(nodes);
  const unreadable = spyOn(node.cluster, "readRange").mockRejectedValue(new PicoError("corrupt", "the record cannot be read"));
  await settled(node.queues.info("jobs"));
  expect(unreadable).toHaveBeenCalled();
  unreadable.mockRestore();
  const { messages } = await settled(node.queues.receive("jobs", { max: 1, waitMs: 0, leaseMs: null }, NEVER));
  await settled(node.queues.settle("jobs", { retry: [{ receipt: messages[0].receipt, delayMs: 60_000 }] }));
  expect(await settled(node.queues.describe("jobs"))).toMatchObject({ delayed: 1, dead: 0 });
});

test.each([false, true])("a queue that was stored without hideErrors gets it from the first create, with update %p", async (updates) => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  const { hideErrors: _, ...settings } = (await settled(node.queues.create("jobs", {}))).settings;
  await append(
    node,
    "queue jobs",
    JSON.stringify({ version: 8, config: { settings, hasCreatedSource: true, createdAtMs: 1, updatedAtMs: 1 } }),
  );
  node = await restart(nodes);
  // Neither a change of another setting nor a rejected create decides it.
  expect((await settled(node.queues.create("jobs", { attemptsMax: 9 }, true))).settings.hideErrors).toBe(true);
  await expect(settled(node.queues.create("jobs", { hideErrors: false, attemptsMax: 2 }))).rejects.toThrow("with attemptsMax 9");
  node = await restart(nodes);
  expect((await settled(node.queues.info("jobs"))).settings.hideErrors).toBe(true);
  expect((await settled(node.queues.create("jobs", { hideErrors: false }, updates))).settings.hideErrors).toBe(false);
  node = await restart(nodes);
  await expect(settled(node.queues.create("jobs", { hideErrors: true }))).rejects.toThrow("already exists with hideErrors false");
});
