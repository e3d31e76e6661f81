/** The response of a queue's coordinator is lost on its way to the node that serves the worker, or the coordinator changes. */
import { expect, test } from "bun:test";
import { PicoError, unavailable } from "../../../../../src/lib/errors.ts";
import { Coordinator } from "../../../../../src/services/queues/coordinator/coordinator.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { append, NodeGroup, startTransfer } from "../../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const REQUEST = { max: 10, waitMs: 0, leaseMs: 600_000 };
const MOVED = unavailable("the stream has moved", { details: { ownedElsewhere: "queue jobs" } });

/** The first node owns the queue, which has one job with one attempt. */
async function start(nodes: NodeGroup) {
  const owner = await nodes.startReachable(1);
  const other = await nodes.startReachable(2);
  await settled(owner.queues.create("jobs", { attemptsMax: 1 }));
  await append(owner, "/jobs", "a");
  const attemptsOf = async (request: object) => {
    const receiving = other.queues.receive("jobs", { ...REQUEST, ...request }, NEVER);
    await nodes.clock.advance(2000);
    return (await settled(receiving)).messages.map(({ attempt }) => attempt);
  };
  return { owner, other, attemptsOf };
}

/** The next receive stores its leases, and then fails. */
function failAfterLeasing(error: Error): void {
  const uninstall = patchMethod(
    Coordinator.prototype,
    "receive",
    (receive) =>
      async function (...values) {
        uninstall();
        expect((await receive.apply(this, values)).messages).toHaveLength(1);
        throw error;
      },
  );
}

test("a forwarded receive can be named after its queue has moved to another node", async () => {
  using nodes = new NodeGroup();
  const { owner, attemptsOf } = await start(nodes);
  expect(await attemptsOf({ requestId: "lost" })).toEqual([1]);
  await startTransfer(owner, "queue jobs", 2);
  await nodes.clock.advance(2000);
  expect(await attemptsOf({ requestId: "next", settle: { lostRequests: ["lost"] } })).toEqual([1]);
});

test("a node gives back the leases of a queue that it has passed over", async () => {
  using nodes = new NodeGroup();
  const { other, attemptsOf } = await start(nodes);
  failAfterLeasing(new PicoError("unknown_outcome", "the response was lost"));
  const receiving = other.queues.receiveFromMany(["jobs"], { ...REQUEST, requestId: "first", settle: { ack: [] } }, NEVER);
  await nodes.clock.advance(2000);
  expect(await receiving).toMatchObject({ messages: [], unreachable: [0] });
  // The same id at another node, as from a proxy, still gets jobs, and keeps them.
  expect(await attemptsOf({ requestId: "first" })).toEqual([1]);
  expect(await attemptsOf({})).toEqual([]);
});

test("a call that a node repeats gets the jobs of its first try, with the same attempt", async () => {
  using nodes = new NodeGroup();
  const { attemptsOf } = await start(nodes);
  failAfterLeasing(MOVED);
  expect(await attemptsOf({ requestId: "repeated" })).toEqual([1]);
});

test("a second request with the same id does not take the jobs of the first", async () => {
  using nodes = new NodeGroup();
  const { attemptsOf } = await start(nodes);
  expect([await attemptsOf({ requestId: "same" }), await attemptsOf({ requestId: "same" })]).toEqual([[1], []]);
});

test("a node gives back the leases of a receive that could confirm only its settlement", async () => {
  using nodes = new NodeGroup();
  const { owner, attemptsOf } = await start(nodes);
  const [{ receipt }] = (await settled(owner.queues.receive("jobs", { ...REQUEST, requestId: "first" }, NEVER))).messages;
  await append(owner, "/jobs", "b");
  const queue = owner.queues.calls.host.loaded.running.values().next().value;
  const { store } = queue.context;
  queue.context.store = async () => {
    queue.context.store = store;
    await store();
    throw unavailable("the queue has changed");
  };
  expect(await attemptsOf({ requestId: "second", settle: { ack: [receipt] } })).toEqual([]);
  expect(await attemptsOf({})).toEqual([1]);
});

test("an interrupted receive from many queues fails if it cannot release the jobs that it has got", async () => {
  using nodes = new NodeGroup();
  const { other } = await start(nodes);
  const stop = new AbortController();
  const uninstall = patchMethod(
    Coordinator.prototype,
    "receive",
    (receive) =>
      async function (...values) {
        uninstall();
        const received = await receive.apply(this, values);
        stop.abort();
        nodes.isBlocked = () => true;
        return received;
      },
  );
  const outcome = other.queues.receiveFromMany(["jobs"], { ...REQUEST, requestId: "first" }, stop.signal).catch((error) => error);
  await nodes.clock.advance(2000);
  expect(await outcome).toMatchObject({ code: "unknown_outcome" });
});
