/** How many of a thousand queues a receive counts, and for how long it waits for them. */
import { expect, mock, test } from "bun:test";
import { EmptyQueues } from "../../../../../src/services/queues/service/receiving/empty-queues.ts";
import type { Interrupts } from "../../../../../src/services/queues/service/receiving/interrupts.ts";
import { SharedReceive } from "../../../../../src/services/queues/service/receiving/shared-receive.ts";
import { advanceUntil, ManualClock } from "../../../../support/manual-clock.ts";

const QUEUE_IDS = Array.from({ length: 1000 }, (_, at) => at);
const RUNNING = QUEUE_IDS.map(() => 0);
const NEVER = new Promise<never>(() => {});

interface Owners {
  readonly jobCountOf: (queueId: number) => number;
  /** The owner of this queue responds to no call before the promise resolves. */
  readonly delayOf?: (queueId: number) => Promise<void> | null;
}

function startNode({ jobCountOf, delayOf = () => null }: Owners) {
  const clock = new ManualClock();
  const { signal } = new AbortController();
  const countedIds = new Set<number>();
  const countReady = async (queueId: number, [{ max, waitMs }]) => {
    countedIds.add(queueId);
    await delayOf(queueId);
    const count = Math.min(max, jobCountOf(queueId));
    return count === 0 && waitMs > 0 ? NEVER : { result: { count } };
  };
  const isLoading = async (queueId: number) => {
    await delayOf(queueId);
    return { result: false };
  };
  const lease = async (queueId: number, [{ max }]) => {
    await delayOf(queueId);
    return { result: { messages: Array.from({ length: Math.min(max, jobCountOf(queueId)) }, () => ({ leaseMs: 30_000 })), stale: [] } };
  };
  const memoryPressure = { level: "ok" };
  const empty = new EmptyQueues({ clock, memoryPressure, countReady, stopping: signal, onFatal: mock() });
  const deps = { clock, empty, interrupts: {} as Interrupts, countReady, isLoading, receive: lease, settle: mock(), onFatal: mock() };
  const listed = { queueIds: QUEUE_IDS, settlements: new Map(), stale: [] };
  /** Returns the queue of each job. */
  const receive = async (request: object): Promise<number[]> => {
    let served = null;
    void new SharedReceive(deps, listed, { waitMs: 20_000, leaseMs: null, ...request }, signal).run().then(({ messages }) => {
      served = messages.map(({ queueAt }) => queueAt);
    });
    await advanceUntil(clock, () => served !== null, { stepMs: 25 });
    return served;
  };
  return { clock, countedIds, empty, receive };
}

test.each([{ running: undefined }, { running: RUNNING }])("few queues are counted beyond the last that is needed (%#)", async (request) => {
  const { countedIds, receive } = startNode({ jobCountOf: (queueId) => (queueId < 500 ? 0 : 1) });
  expect(await receive({ ...request, max: 3 })).toEqual([500, 501, 502]);
  expect(countedIds.size).toBeLessThanOrEqual(503 + 32);
});

test("with more slots than a response has queues, only those are counted, and the others keep their shares", async () => {
  const { countedIds, receive } = startNode({ jobCountOf: () => 1000 });
  expect(await receive({ running: RUNNING, max: 1000 })).toEqual(QUEUE_IDS.slice(0, 64));
  expect(countedIds.size).toBe(64);
});

test("an owner that does not respond delays a receive by half a second, however many queues it has", async () => {
  const { clock, countedIds, receive } = startNode({ jobCountOf: () => 10, delayOf: (queueId) => (queueId < 999 ? NEVER : null) });
  const startedMs = clock.monotonicMs();
  expect(await receive({ max: 2 })).toEqual([999, 999]);
  expect(clock.monotonicMs() - startedMs).toBeLessThan(600);
  expect([...countedIds]).toEqual([0, 999]);
});

test("the queues of an owner that was only slow are served once it responds, and are not all counted", async () => {
  const responding = Promise.withResolvers<void>();
  const { clock, countedIds, receive } = startNode({ jobCountOf: (queueId) => (queueId < 5 ? 0 : 10), delayOf: () => responding.promise });
  clock.schedule(3000, responding.resolve);
  const [queueAt] = await receive({ max: 2 });
  expect(queueAt).toBeGreaterThanOrEqual(5);
  expect(countedIds.size).toBeLessThan(10);
});

test.each([
  { name: "the last queue", knownEmptyIds: [] },
  { name: "the only queue that may have jobs", knownEmptyIds: QUEUE_IDS.slice(0, -1) },
])("a worker that has further groups to ask is not held up by $name", async ({ knownEmptyIds }) => {
  const { clock, empty, receive } = startNode({ jobCountOf: () => 0, delayOf: (queueId) => (queueId === 999 ? NEVER : null) });
  for (const queueId of knownEmptyIds) empty.add(queueId, null);
  const startedMs = clock.monotonicMs();
  expect(await receive({ max: 2, waitMs: 0, settle: { ack: [] } })).toEqual([]);
  expect(clock.monotonicMs() - startedMs).toBeLessThan(600);
});
