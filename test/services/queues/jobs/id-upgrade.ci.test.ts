/** The ids of the jobs that release 0.10.0 has left in a queue. `id-upgrade.long.test.ts` has data of the real release. */
import { expect, spyOn, test } from "bun:test";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import * as lookups from "../../../../src/services/queues/coordinator/stream-lookups.ts";
import { Records } from "../../../../src/services/queues/core/records.ts";
import { queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import type { QueueRecord } from "../../../../src/services/queues/state/format/record.ts";
import { QUEUE_RECORD } from "../../../../src/services/queues/state/format/record-format.ts";
import { patchMethod } from "../../../simulation/variants/patch-method.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob } from "../recovery/dead-jobs.ts";

const WINDOW_MS = 1000;
const DAY_MS = 24 * HOUR_MS;

/** Until `upgrade`, queues are stored as 0.10.0 did, without the ids of unfinished jobs, and their jobs count as sent to that release. */
class EarlierRelease implements Disposable {
  readonly #patches = new DisposableStack();
  #upgradedAtMs = Number.POSITIVE_INFINITY;

  constructor(private readonly cluster: PayloadCluster) {
    const { encode } = QUEUE_RECORD;
    const withoutIds = ({ unfinishedIds: _, ...record }: QueueRecord): QueueRecord =>
      record.config === undefined ? record : { ...record, config: { ...record.config, idIndex: undefined } };
    const encodeAsRelease = (record: QueueRecord) => encode(Number.isFinite(this.#upgradedAtMs) ? record : withoutIds(record));
    this.#patches.use(spyOn(QUEUE_RECORD, "encode")).mockImplementation(encodeAsRelease);
    const { streamLookupsOf } = lookups;
    this.#patches
      .use(spyOn(lookups, "streamLookupsOf"))
      .mockImplementation((...values) => ({ ...streamLookupsOf(...values), idsHeldSinceMs: () => this.#upgradedAtMs }));
  }

  createQueue(): Promise<JobRequests> {
    return JobRequests.create(this.cluster, { deduplicationMs: WINDOW_MS, leaseMs: HOUR_MS });
  }

  async upgrade(queue: JobRequests): Promise<JobRequests> {
    queue.node.core.abandon();
    await this.cluster.clock.advance(10);
    this.#upgradedAtMs = this.cluster.clock.nowMs();
    return queue.restart();
  }

  [Symbol.dispose](): void {
    this.#patches.dispose();
  }
}

async function storedRecords({ node }: JobRequests) {
  const { slices } = await node.core.streams.read({ name: queueStreamName("jobs"), from: "start", recordsMax: 0, bytesMax: 4_000_000 });
  const bodies = slices.flatMap(({ batch, from, to }) => Array.from(batch.records(from).take(to - from), ({ body }) => body));
  return bodies.map((body) => JSON.parse(Buffer.from(body).toString()));
}

test("jobs from before the switch keep the old rule, and then hold their ids", async () => {
  await using cluster = new PayloadCluster();
  using release = new EarlierRelease(cluster);
  let queue = await release.createQueue();
  const dead = await deadJob(queue, [], { id: "dead" });
  await queue.post({ id: "running" });
  const running = await queue.receiveOne();
  const earlier = await queue.post({ id: "twice", delayMs: DAY_MS });
  await cluster.clock.advance(25_000);
  const later = await queue.post({ id: "twice", delayMs: DAY_MS });
  expect(await queue.fates(earlier, later)).toEqual(["delayed", "delayed"]);
  const written = await storedRecords(queue);
  expect(written.filter((record) => record.unfinishedIds || record.config?.idIndex)).toEqual([]);

  await cluster.clock.advance(2 * WINDOW_MS);
  const unread = await queue.post({ id: "running" });
  const invalid = await queue.post({ id: "corrected", headers: [{ name: "pico-deliver-at", value: "soon" }] });
  const corrected = await queue.post({ id: "corrected" });
  queue = await release.upgrade(queue);
  const repeat = await queue.post({ id: "twice" });
  expect(await queue.fates(running.ref, unread, invalid, corrected, repeat)).toEqual(["leased", "ready", "dead", "ready", "duplicate"]);
  queue = await queue.restart();
  const refs = await Promise.all(["dead", "running", "twice", "unknown"].map((id) => queue.refOf(id)));
  expect(refs).toEqual([dead.ref, unread, later, null]);
  await queue.cancel(later);
  expect(await queue.refOf("twice")).toBe(earlier);
});

test("while the ids cannot be read, the source waits and a lookup fails, and after a crash the queue reads only the rest", async () => {
  const jobCount = 12_000;
  await using cluster = new PayloadCluster();
  using release = new EarlierRelease(cluster);
  let queue = await release.createQueue();
  const dueAt = { name: "pico-deliver-at", value: String(cluster.clock.nowMs() + DAY_MS) };
  for (let first = 0; first < jobCount; first += 1000) {
    const ids = Array.from({ length: 1000 }, (_, at) => ({ name: "pico-message-id", value: `job-${first + at}` }));
    await queue.sendAll(ids.map((id) => ({ body: "a", headers: [dueAt, id] })));
  }
  expect(await queue.describe()).toMatchObject({ delayed: jobCount });

  let readCount = 0;
  let readableCount = 11_000;
  using stack = new DisposableStack();
  stack.defer(
    patchMethod(Records.prototype, "loadForEntries", (load) => {
      return async function (positions) {
        if (positions.some(({ offset }) => offset >= readableCount)) throw unavailable("the store is down");
        readCount += positions.length;
        return load.call(this, positions);
      };
    }),
  );
  queue = await release.upgrade(queue);
  const repeat = await queue.post({ id: `job-${jobCount - 1}` });
  expect((await cluster.during(queue.describe())).stalled).toContain("the store is down");
  expect(await queue.errorOf("GET", `/ref?id=job-${jobCount - 1}`)).toStartWith("503 the queue starts no new jobs until it has read");
  expect(await queue.refsReceived()).toEqual([]);

  readCount = 0;
  queue = await queue.restart();
  readableCount = jobCount;
  const last = await queue.refOf(`job-${jobCount - 1}`);
  expect(await queue.job(repeat)).toMatchObject({ duplicateOf: last });
  expect([await queue.job(await queue.refOf("job-0")), readCount]).toMatchObject([{ seq: 0 }, jobCount - 11_000]);
});

test("a corrupt record of a delayed job does not stop the source, and only lookups that find nothing fail", async () => {
  await using cluster = new PayloadCluster();
  using release = new EarlierRelease(cluster);
  let queue = await release.createQueue();
  await queue.post({ id: "damaged", delayMs: DAY_MS });
  const intact = await queue.post({ id: "intact", delayMs: DAY_MS });
  await queue.describe();
  await cluster.clock.advance(2 * WINDOW_MS);
  using stack = new DisposableStack();
  stack.defer(
    patchMethod(Records.prototype, "loadForEntries", (load) => {
      return async function (positions) {
        const found = await load.call(this, positions);
        for (const position of positions) if (position.offset === 0) found.set(position, new PicoError("corrupt", "bad checksum"));
        return found;
      };
    }),
  );
  queue = await release.upgrade(queue);
  const ready = await queue.post();
  expect([await queue.refOf("intact"), await queue.refsReceived()]).toEqual([intact, [ready]]);
  expect(await queue.errorOf("GET", "/ref?id=damaged")).toStartWith("503 the queue cannot read the ids of all its waiting jobs");
});
