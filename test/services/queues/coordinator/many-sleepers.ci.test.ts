/** A queue with very many sleepers does not load or wake them in one turn of the event loop, or write them in one record. */
import { expect, spyOn, test } from "bun:test";
import { lossNoticeName } from "../../../../src/metadata/state/losses.ts";
import { openQueueLog } from "../../../../src/services/queues/core/queue-log.ts";
import { queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import { EntryTable, SLEEPERS_PER_RECORD_MAX } from "../../../../src/services/queues/state/entries/entries.ts";
import { Entry } from "../../../../src/services/queues/state/entries/entry.ts";
import { toEntryRows } from "../../../../src/services/queues/state/entries/entry-rows.ts";
import type { QueueRecord } from "../../../../src/services/queues/state/format/record.ts";
import { collectedLog } from "../../../support/node-logs.ts";
import { create } from "../../ownership/node-group.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const COUNT = SLEEPERS_PER_RECORD_MAX + 1000;

async function openLog({ node }: JobRequests) {
  const records: QueueRecord[] = [];
  const log = await openQueueLog(
    { streams: node.core.streams, metadata: node.core.metadata, log: collectedLog },
    queueStreamName("jobs"),
    (each) => records.push(each),
  );
  return { log, records };
}

/** Stores the state of jobs that wait for an hour, which is much faster than running them. The queue must be restarted to see it. */
async function storeSleepers(cluster: PayloadCluster): Promise<JobRequests> {
  const queue = await JobRequests.create(cluster);
  await queue.describe();
  for (let sent = 0; sent < COUNT; sent += 1000) await queue.sendAll(Array(1000).fill("job"));
  const { metadata } = queue.node.core;
  const streamId = metadata.view.streamByName("/jobs")?.streamId ?? 0;
  const sentAtMs = Math.floor(metadata.databaseNowMs());
  const dueAtMs = sentAtMs + HOUR_MS;
  const traits = { wait: { type: "wait", name: "go", untilMs: dueAtMs } };
  const first = Object.assign(new Entry(streamId, 0, dueAtMs, 0), { leaseId: 1, sentAtMs, dueAtMs, traits });
  const entries = toEntryRows([first]).map((row) => ({ ...row, count: COUNT }));
  await appendRecord(queue, { cursors: [{ streamId, kind: "source", position: COUNT }], entries });
  return queue;
}

async function appendRecord(queue: JobRequests, record: QueueRecord): Promise<void> {
  const { log } = await openLog(queue);
  log.write(record);
  await log.whenDurable();
}

/** Returns the records with entries that the queue itself has written. */
async function writtenRecords(queue: JobRequests): Promise<QueueRecord[]> {
  return (await openLog(queue)).records.filter(({ atMs }) => atMs !== undefined);
}

function entryCountOf({ entries = [] }: QueueRecord): number {
  return entries.reduce((sum, { count }) => sum + count, 0);
}

test("other work runs while the sleepers are loaded", async () => {
  await using cluster = new PayloadCluster();
  const queue = await storeSleepers(cluster);
  const { add } = EntryTable.prototype;
  const sizeInNextTurn = Promise.withResolvers<number>();
  using _ = spyOn(EntryTable.prototype, "add").mockImplementation(function (this: EntryTable, ...args) {
    if (this.size === 0) setImmediate(() => sizeInNextTurn.resolve(this.size));
    add.apply(this, args);
  });
  expect(await (await queue.restart()).describe()).toMatchObject({ delayed: COUNT });
  expect(await sizeInNextTurn.promise).toBeLessThan(COUNT);
});

test("sleepers that are due together wake in several calls", () => {
  const table = new EntryTable();
  for (let offset = 0; offset < COUNT; offset++) table.add(Object.assign(new Entry(1, offset, 0, 0), { dueAtMs: 5 }), "waiting", 0);
  table.advance(10, () => expect.unreachable());
  expect(table).toMatchObject({ counts: { delayed: 1000 }, nextDueAtMs: 5 });
  table.advance(10, () => expect.unreachable());
  expect(table.counts.ready).toBe(COUNT);
});

test("a step of the clock stores the sleepers' new times in several records", async () => {
  await using cluster = new PayloadCluster();
  const queue = await (await storeSleepers(cluster)).restart();
  await queue.describe();
  await cluster.skip(2 * HOUR_MS);
  await cluster.clock.advance(11_000);
  expect((await writtenRecords(queue)).map(entryCountOf)).toEqual([SLEEPERS_PER_RECORD_MAX, 1000]);
  expect(await (await queue.restart()).describe()).toMatchObject({ delayed: COUNT });
});

test("after a loss of data, the sleepers are woken in several records, and a marker is set until the last", async () => {
  await using cluster = new PayloadCluster();
  let queue = await storeSleepers(cluster);
  await create(queue.node.core, lossNoticeName({ nodeId: 9, epoch: 1 }));
  queue.node.core.abandon();
  await cluster.clock.advance(60_000);
  queue = await queue.restart();
  expect(await queue.describe()).toMatchObject({ ready: COUNT, delayed: 0 });
  const records = await writtenRecords(queue);
  expect(records.map(entryCountOf)).toEqual([SLEEPERS_PER_RECORD_MAX, 1000]);
  expect(records.map(({ config }) => config && "isWakingAll" in config)).toEqual([true, false]);
});

test("a load that finds the marker wakes the remaining sleepers", async () => {
  await using cluster = new PayloadCluster();
  const queue = await storeSleepers(cluster);
  const { config } = (await openLog(queue)).records.findLast((record) => record.config !== undefined);
  await appendRecord(queue, { config: { ...config, isWakingAll: true } });
  expect(await (await queue.restart()).describe()).toMatchObject({ ready: COUNT, delayed: 0 });
});

test.each<[string, number, (queue: JobRequests) => Promise<unknown>]>([
  ["purge", 0, (queue) => queue.call("POST", "/purge")],
  ["trim", COUNT, ({ node }) => node.trim("/jobs", COUNT)],
  ["delete", COUNT, ({ node }) => node.delete("/jobs")],
])("a %s ends the sleepers in several records", async (_, lost, remove) => {
  await using cluster = new PayloadCluster();
  const queue = await (await storeSleepers(cluster)).restart();
  await remove(queue);
  await queue.describe();
  const ranges = (await openLog(queue)).records.flatMap(({ settled = [] }) => settled);
  expect(ranges.map(({ count }) => count)).toEqual([SLEEPERS_PER_RECORD_MAX, 1000]);
  expect(await (await queue.restart()).describe()).toMatchObject({ delayed: 0, ready: 0, lost });
});
