/** Many workers of many queues on a node with little memory, where no queue is known to be empty yet. */
import { expect, mock, test } from "bun:test";
import { LEAST_BUDGETS } from "../../../../../src/domain/memory/memory-budgets.ts";
import { WorkPermits } from "../../../../../src/lib/async/work-permits.ts";
import { EmptyQueues } from "../../../../../src/services/queues/service/receiving/empty-queues.ts";
import type { Interrupts } from "../../../../../src/services/queues/service/receiving/interrupts.ts";
import { SharedReceive } from "../../../../../src/services/queues/service/receiving/shared-receive.ts";
import { eventually } from "../../../../support/eventually.ts";
import { advanceUntil, ManualClock, quiet } from "../../../../support/manual-clock.ts";

const QUEUE_COUNT = 60;

test("only a few workers count their queues at the same time, and a settlement does not wait for them", async () => {
  const clock = new ManualClock();
  const { signal } = new AbortController();
  const countReady = mock(() => new Promise<never>(() => {}));
  const settle = mock(async () => ({ result: { stale: [] } }));
  const empty = new EmptyQueues({ clock, countReady, stopping: signal, onFatal: mock() });
  const permits = new WorkPermits(clock, 2 * QUEUE_COUNT);
  const isLoading = async () => ({ result: false });
  const deps = { clock, empty, interrupts: {} as Interrupts, countReady, isLoading, receive: mock(), settle, permits, onFatal: mock() };
  const queueIds = Array.from({ length: QUEUE_COUNT }, (_, at) => at + 1);
  const request = { max: QUEUE_COUNT, waitMs: 20_000, leaseMs: null, running: queueIds.map(() => 0) };
  const receive = (settlements = new Map()) => void new SharedReceive(deps, { queueIds, settlements, stale: [] }, request, signal).run();

  for (let worker = 0; worker < 20; worker++) receive();
  receive(new Map([[0, { ack: ["1-1-0-1"] }]]));
  await eventually(() => settle.mock.calls.length > 0);
  await quiet();

  expect(countReady).toHaveBeenCalledTimes(2 * QUEUE_COUNT);

  // The next worker finds its counts late, and leaves one watch on each queue. The others then ask no queue.
  await advanceUntil(clock, () => permits.waitingCount === 0, { stepMs: 100 });
  expect(countReady).toHaveBeenCalledTimes(4 * QUEUE_COUNT);
});

test("the jobs that a worker holds while it waits for other queues count against the permits", async () => {
  const clock = new ManualClock();
  const { signal } = new AbortController();
  const countReady = async () => ({ result: { count: 1 } });
  const job = { record: { key: null, headers: [], body: new Uint8Array(1 << 20) }, leaseMs: 30_000 };
  const receive = mock((queueId: number) => (queueId === 1 ? Promise.resolve({ result: { messages: [job] } }) : new Promise(() => {})));
  const empty = new EmptyQueues({ clock, countReady, stopping: signal, onFatal: mock() });
  const permits = new WorkPermits(clock, 2 * QUEUE_COUNT);
  const deps = { clock, empty, interrupts: {} as Interrupts, countReady, receive, settle: mock(), permits, onFatal: mock() };
  const listed = { queueIds: Array.from({ length: QUEUE_COUNT }, (_, at) => at + 1), settlements: new Map(), stale: [] };

  for (let worker = 0; worker < 20; worker++) {
    void new SharedReceive(deps, listed, { max: 10, waitMs: 0, leaseMs: null }, signal).run();
    await quiet();
  }

  expect([receive.mock.calls.length, permits.waitingCount]).toEqual([10, 19]);
});

/** Returns the parts of a node whose permits are all taken. */
function crowdedNode() {
  const clock = new ManualClock();
  const countReady = mock(async () => ({ result: { count: 1 } }));
  const empty = new EmptyQueues({ clock, countReady, stopping: new AbortController().signal, onFatal: mock() });
  const permits = new WorkPermits(clock, QUEUE_COUNT);
  permits.tryAcquire(null, QUEUE_COUNT);
  const settle = async () => ({ result: { stale: [] } });
  const deps = { clock, empty, interrupts: {} as Interrupts, countReady, receive: mock(), settle, permits, onFatal: mock() };
  const listed = { queueIds: Array.from({ length: QUEUE_COUNT }, (_, at) => at + 1), settlements: new Map(), stale: [] };
  return { deps, listed, request: { max: 10, waitMs: 20_000, leaseMs: null } };
}

test("a receive that ends while it waits in line responds at once, and asks no queue", async () => {
  const { deps, listed, request } = crowdedNode();
  const client = new AbortController();
  const receiving = new SharedReceive(deps, listed, request, client.signal).run();
  await eventually(() => deps.permits.waitingCount === 1);
  client.abort();
  expect(await Promise.race([receiving, quiet()])).toMatchObject({ messages: [] });
  expect([deps.permits.waitingCount, deps.countReady.mock.calls.length]).toEqual([0, 0]);
});

test("the response to a settlement does not wait in line", async () => {
  const { deps, listed, request } = crowdedNode();
  const settle = { ack: ["1-1-0-1"] };
  const settling = { ...listed, settlements: new Map([[0, settle]]) };
  const receiving = new SharedReceive(deps, settling, { ...request, settle }, new AbortController().signal).run();
  expect(await Promise.race([receiving, quiet()])).toEqual({ messages: [], stale: [], failed: [] });
});

test("many workers of a few dozen busy queues lease in the same write", async () => {
  const { deps, listed } = crowdedNode();
  const permits = new WorkPermits(deps.clock, LEAST_BUDGETS.queueCounts);
  const receive = mock(() => new Promise<never>(() => {}));
  const queueIds = listed.queueIds.slice(0, 32);
  const request = { max: 32, waitMs: 0, leaseMs: null, running: queueIds.map(() => 0) };
  for (let worker = 0; worker < 30; worker++) {
    void new SharedReceive({ ...deps, permits, receive }, { ...listed, queueIds }, request, new AbortController().signal).run();
    await quiet();
  }
  expect(receive).toHaveBeenCalledTimes(30 * 32);
});
