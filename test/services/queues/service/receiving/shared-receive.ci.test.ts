/** A receive from many queues, in a cluster of two nodes with simulated time. */
import { expect, spyOn, test } from "bun:test";
import { sleep } from "../../../../../src/lib/clock.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { MIB } from "../../../../../src/lib/units.ts";
import { Coordinator } from "../../../../../src/services/queues/coordinator/coordinator.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { append, NodeGroup, ownerOf, startTransfer } from "../../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const NAMES = ["a", "b", "c"];

async function start(nodes: NodeGroup, settings = {}) {
  const node = await nodes.startReachable(1);
  for (const name of NAMES) await settled(node.queues.create(name, settings));
  const other = await nodes.startReachable(2);
  const begin = (request = {}, from = node, signal = NEVER) =>
    from.queues.receiveFromMany(NAMES, { max: 1, waitMs: 0, leaseMs: null, ...request }, signal);
  const send = async (queue: string, count = 1, body = "job") => {
    for (let sent = 0; sent < count; sent++) await append(node, `/${queue}`, body);
  };
  const moveToOther = async (queue: string) => {
    await startTransfer(node, `queue ${queue}`, 2);
    await nodes.until("the queue has moved", () => ownerOf(node, `queue ${queue}`) === 2);
  };
  const describe = (queue: string) => settled(node.queues.describe(queue));
  return { node, other, begin, send, moveToOther, describe, receive: (request = {}, from = node) => settled(begin(request, from)) };
}

const queuesOf = ({ messages }) => messages.map(({ queueAt }) => NAMES[queueAt]).join("");
const receiptsOf = ({ messages }) => messages.map(({ receipt }) => receipt);

test("slots are filled from the first queues that have jobs, on whichever node they are", async () => {
  using nodes = new NodeGroup();
  const { send, receive, moveToOther } = await start(nodes);
  await moveToOther("b");
  await send("b", 2);
  await send("c", 5);
  expect(queuesOf(await receive({ max: 4 }))).toBe("bbcc");
  expect(queuesOf(await receive({ max: 9 }))).toBe("ccc");
});

test("with counts of running jobs, each slot goes to the queue that has the fewest", async () => {
  using nodes = new NodeGroup();
  const { send, receive } = await start(nodes);
  for (const name of NAMES) await send(name, 5);
  expect(queuesOf(await receive({ max: 4, running: [3, 0, 1] }))).toBe("bbbc");
  expect(queuesOf(await receive({ max: 1, running: [3, 3, 2] }))).toBe("c");
});

test("each receipt is settled in its own queue, and one whose job has ended is stale", async () => {
  using nodes = new NodeGroup();
  const { send, receive, describe } = await start(nodes);
  for (const name of NAMES) await send(name);
  const [a, b, c] = receiptsOf(await receive({ max: 3 }));
  const settle = { ack: [a], reject: [{ receipt: b, error: "no" }], extend: [{ receipt: c, leaseMs: 60_000 }] };
  expect(await receive({ max: 0, settle })).toEqual({ messages: [], stale: [], failed: [] });
  expect(await Promise.all(NAMES.map(describe))).toMatchObject([{ succeeded: 1 }, { dead: 1 }, { leased: 1 }]);
  expect((await receive({ settle: { ack: [a, c] } })).stale).toEqual([a]);
});

test("a receipt that is malformed or of an unlisted queue settles nothing, and that of a deleted queue is stale", async () => {
  using nodes = new NodeGroup();
  const { node, begin, send, receive, describe } = await start(nodes);
  await settled(node.queues.create("unlisted", {}));
  await send("a");
  await send("unlisted");
  const [own] = receiptsOf(await receive());
  const [foreign] = receiptsOf(await settled(node.queues.receive("unlisted", { max: 1, waitMs: 0, leaseMs: null }, NEVER)));
  const errorOf = (receipt: string) => settled(begin({ settle: { ack: [own, receipt] } }).catch(({ message }) => message));
  expect(await errorOf("nonsense")).toContain("is malformed, so nothing was settled");
  expect(await errorOf(foreign)).toContain("belongs to another queue, so nothing was settled");
  expect(await describe("a")).toMatchObject({ leased: 1 });
  await settled(node.queues.delete("unlisted"));
  expect((await receive({ settle: { ack: [own, foreign] } })).stale).toEqual([foreign]);
});

test("queues that are known to be empty are not asked again", async () => {
  using nodes = new NodeGroup();
  const { send, receive } = await start(nodes);
  await send("c", 20);
  let received = await receive();
  await nodes.clock.advance(100);
  using counts = spyOn(Coordinator.prototype, "countReady");
  using receives = spyOn(Coordinator.prototype, "receive");
  for (let count = 0; count < 10; count++) received = await receive({ settle: { ack: receiptsOf(received) } });
  expect(queuesOf(received)).toBe("c");
  expect([counts.mock.calls.length, receives.mock.calls.length]).toEqual([0, 10]);
});

test("a job wakes only one of the receives that wait, and each later job another", async () => {
  using nodes = new NodeGroup();
  const { begin, send, moveToOther } = await start(nodes);
  await moveToOther("b");
  const served = [];
  for (let count = 0; count < 3; count++) {
    void begin({ waitMs: 30_000 }).then((received) => served.push(queuesOf(received)));
    await nodes.clock.advance(100);
  }
  using receives = spyOn(Coordinator.prototype, "receive");
  await send("b");
  await nodes.clock.advance(1000);
  expect(served).toEqual(["b"]);
  expect(receives).toHaveBeenCalledTimes(1);
  await send("b", 2);
  await nodes.clock.advance(1000);
  expect(served).toEqual(["b", "b", "b"]);
});

test.each([1, 5])("a receive of %d with waitOnly reports a job on any node, and uses up no rate", async (max) => {
  using nodes = new NodeGroup();
  const { begin, send, receive, moveToOther } = await start(nodes, { rateMax: 1, ratePeriodMs: 60_000 });
  await moveToOther("b");
  const nothing = { messages: [], stale: [], failed: [] };
  expect(await receive({ max, waitOnly: true })).toEqual(nothing);
  const responses = [];
  void begin({ max, waitMs: 30_000, waitOnly: true }).then((received) => responses.push(received));
  await nodes.clock.advance(1000);
  expect(responses).toEqual([]);
  await send("b", 2);
  await nodes.clock.advance(1000);
  expect(responses).toEqual([{ ...nothing, hasJobs: true }]);
  expect(await receive({ max, waitOnly: true })).toEqual({ ...nothing, hasJobs: true });
  expect(queuesOf(await receive({ max }))).toBe("b");
  // The rate holds back the second job.
  expect(await receive({ max, waitOnly: true })).toEqual(nothing);
});

test("a job wakes only one of the receives with waitOnly, if its worker then leases it", async () => {
  using nodes = new NodeGroup();
  const { begin, send } = await start(nodes);
  const served = [];
  for (let count = 0; count < 3; count++) {
    void begin({ waitMs: 30_000, waitOnly: true }).then(async () => {
      await sleep(nodes.clock, 50);
      served.push(queuesOf(await begin()));
    });
    await nodes.clock.advance(100);
  }
  await send("b");
  await nodes.clock.advance(1000);
  expect(served).toEqual(["b"]);
});

test("a job that one receive with waitOnly has reported still reaches another receive", async () => {
  using nodes = new NodeGroup();
  const { begin, send } = await start(nodes);
  const served = [];
  for (const waitOnly of [true, false]) {
    void begin({ waitMs: 30_000, waitOnly }).then((received) => served.push(received.hasJobs ?? queuesOf(received)));
    await nodes.clock.advance(100);
  }
  await send("b");
  await nodes.clock.advance(1000);
  expect(served).toEqual([true, "b"]);
});

test("jobs that reach three limited queues together use up no rate beyond the slots", async () => {
  using nodes = new NodeGroup();
  const { node, begin, receive } = await start(nodes, { rateMax: 1, ratePeriodMs: 3_600_000 });
  const waiting = begin({ waitMs: 20_000 });
  await nodes.clock.advance(100);
  const job = { key: null, headers: [], body: new Uint8Array(1) };
  await settled(Promise.all(NAMES.map((name) => node.queues.send(name, [job]))));
  await nodes.clock.advance(100);
  const queues = [queuesOf(await waiting), queuesOf(await receive()), queuesOf(await receive())];
  expect(queues.sort()).toEqual(NAMES);
});

test("an outcome that frees the slot of a limit lets that queue go first, although it counted as empty", async () => {
  using nodes = new NodeGroup();
  const { send, receive } = await start(nodes, { concurrencyMax: 1 });
  await send("a", 2);
  const ack = receiptsOf(await receive({ max: 2 }));
  expect(queuesOf(await receive({ max: 2 }))).toBe("");
  await send("b");
  await send("c");
  await nodes.clock.advance(100);
  expect(queuesOf(await receive({ max: 2, settle: { ack } }))).toBe("ab");
});

test.each([
  ["waits at the same node", 1, true],
  ["waits at another node", 2, true],
  ["arrives later at another node", 2, false],
])("an interrupt ends a receive that %s", async (_, nodeId, isWaiting) => {
  using nodes = new NodeGroup();
  const { node, other, begin, receive } = await start(nodes);
  let result = null;
  const wait = () =>
    begin({ waitMs: 30_000, receiverId: "poll" }, nodeId === 1 ? node : other).then((received) => {
      result = received;
    });
  if (isWaiting) void wait();
  await nodes.clock.advance(1000);
  expect(result).toBeNull();
  await receive({ max: 0, settle: { interrupt: "poll" } });
  if (!isWaiting) void wait();
  await nodes.clock.advance(100);
  expect(result).toEqual({ messages: [], stale: [], failed: [] });
});

test.each([
  ["waits at the same node", 1, true],
  ["waits at another node", 2, true],
  ["arrives later", 2, false],
])("an interrupt spares a receive from other queues that has the same id and %s", async (_, nodeId, isWaiting) => {
  using nodes = new NodeGroup();
  const { node, other, begin, send } = await start(nodes);
  await settled(node.queues.create("foreign", {}));
  const poll = { max: 1, waitMs: 30_000, leaseMs: null, receiverId: "poll" };
  const wait = () => begin(poll, nodeId === 1 ? node : other);
  const early = isWaiting ? wait() : null;
  const foreign = other.queues.receiveFromMany(["foreign"], poll, NEVER);
  await nodes.clock.advance(1000);
  await settled(node.queues.receiveFromMany(["foreign"], { max: 0, waitMs: 0, leaseMs: null, settle: { interrupt: "poll" } }, NEVER));
  const spared = early ?? wait();
  expect(await resultAfter(nodes, 100, foreign)).toMatchObject({ messages: [] });
  await send("b");
  expect(queuesOf(await resultAfter(nodes, 100, spared))).toBe("b");
});

test("a response with jobs names the queues that cannot be reached, for as long as that lasts", async () => {
  using nodes = new NodeGroup();
  const { send, receive, moveToOther } = await start(nodes);
  await moveToOther("a");
  await send("b", 3);
  nodes.isBlocked = () => true;
  expect(await receive()).toMatchObject({ messages: [{ queueAt: 1 }], unreachable: [0] });
  await nodes.clock.advance(2000);
  expect(await receive()).toMatchObject({ messages: [{ queueAt: 1 }], unreachable: [0] });
  nodes.isBlocked = () => false;
  await nodes.clock.advance(1000);
  expect(await receive()).not.toHaveProperty("unreachable");
});

test("an unreachable queue fails only its own receipts, and is served again once it is back", async () => {
  using nodes = new NodeGroup();
  const { begin, send, receive, moveToOther } = await start(nodes);
  await moveToOther("a");
  await send("a", 2);
  await send("b", 2);
  const [a, b] = receiptsOf(await receive({ max: 2, running: [0, 0, 0] }));
  nodes.isBlocked = () => true;
  const received = await receive({ max: 2, settle: { ack: [a, b] } });
  expect([queuesOf(received), received.stale, received.failed]).toEqual(["b", [], [a]]);
  expect(await settled(begin().catch(({ code }) => code))).toBe("unavailable");

  const waiting = begin({ waitMs: 20_000 });
  await nodes.clock.advance(2000);
  nodes.isBlocked = () => false;
  await nodes.clock.advance(1000);
  expect(queuesOf(await waiting)).toBe("a");
});

test("an interrupted receive ends without an error while a queue is unreachable, and so does its repeat", async () => {
  using nodes = new NodeGroup();
  const { begin, receive, moveToOther } = await start(nodes);
  await moveToOther("a");
  nodes.isBlocked = () => true;
  const poll = () => begin({ waitMs: 20_000, receiverId: "poll" }).then(queuesOf, ({ code }) => code);
  const waiting = poll();
  await nodes.clock.advance(2000);
  await receive({ max: 0, settle: { interrupt: "poll" } });
  expect([await settled(waiting), await settled(poll())]).toEqual(["", ""]);
  expect(await settled(begin({ receiverId: "next" }).catch(({ code }) => code))).toBe("unavailable");
});

test("a receive that waits follows a queue to another node", async () => {
  using nodes = new NodeGroup();
  const { begin, send, moveToOther } = await start(nodes);
  const waiting = begin({ waitMs: 30_000 });
  await nodes.clock.advance(100);
  await moveToOther("c");
  await send("c");
  await nodes.clock.advance(1000);
  expect(queuesOf(await waiting)).toBe("c");
});

test("a delete of a queue ends the wait, and the next receive names that queue", async () => {
  using nodes = new NodeGroup();
  const { node, begin } = await start(nodes);
  let isOver = false;
  void begin({ waitMs: 30_000 }).then(() => {
    isOver = true;
  });
  await nodes.clock.advance(100);
  await settled(node.queues.delete("b"));
  await nodes.clock.advance(1000);
  expect(isOver).toBe(true);
  expect(await settled(begin().catch(({ message }) => message))).toBe('there is no queue "b"; create it first');
});

test("a worker that waits shows in lastReceiveAtMs, but the watch that outlasts it does not", async () => {
  using nodes = new NodeGroup();
  const { begin, describe } = await start(nodes);
  for (let count = 0; count < 3; count++) {
    const waiting = begin({ waitMs: 25_000 });
    await nodes.clock.advance(25_000);
    await waiting;
  }
  const leftAtMs = nodes.clock.nowMs();
  expect((await describe("b")).lastReceiveAtMs).toBeGreaterThan(leftAtMs - 21_000);
  await nodes.clock.advance(45_000);
  expect((await describe("b")).lastReceiveAtMs).toBeLessThanOrEqual(leftAtMs);
  using counts = spyOn(Coordinator.prototype, "countReady");
  await nodes.clock.advance(60_000);
  expect(counts).not.toHaveBeenCalled();
});

test.each([
  ["a later queue", "c", {}],
  ["a fair worker's other queue", "a", { running: [0, 0, 0] }],
])("a job that must run alone is leased without those of %s, which the worker would have to release", async (_, otherQueue, request) => {
  using nodes = new NodeGroup();
  const { send, receive, describe } = await start(nodes, { attemptsMax: 2 });
  await send("b");
  await receive({ leaseMs: 1000 });
  await send(otherQueue);
  await nodes.clock.advance(2000);
  const received = await receive({ max: 2, ...request });
  expect([queuesOf(received), received.messages[0].isAlone]).toEqual(["b", true]);
  expect(await describe(otherQueue)).toMatchObject({ ready: 1, leased: 0 });
});

test.each([
  ["in the same request", true],
  ["beforehand", false],
])("an earlier queue goes before the next job that must run alone, if the last one is settled %s", async (_, isTogether) => {
  using nodes = new NodeGroup();
  const { send, receive, describe } = await start(nodes, { attemptsMax: 2 });
  await send("b", 8);
  await receive({ max: 8, leaseMs: 1000 });
  await nodes.clock.advance(2000);
  const settle = { ack: receiptsOf(await receive({ max: 20 })) };
  await send("a", 2);
  await nodes.clock.advance(100);
  if (!isTogether) await receive({ max: 0, settle });
  const urgent = await receive({ max: 20, ...(isTogether && { settle }) });
  expect(queuesOf(urgent)).toBe("aa");
  await nodes.clock.advance(100);
  expect(await describe("b")).toMatchObject({ ready: 7, leased: 0 });
  const next = await receive({ max: 20, settle: { ack: receiptsOf(urgent) } });
  expect(next.messages).toMatchObject([{ queueAt: 1, isAlone: true, attempt: 2 }]);
});

test("a job for which a worker has become idle runs alone, although an earlier queue has got more jobs meanwhile", async () => {
  using nodes = new NodeGroup();
  const { send, receive } = await start(nodes, { attemptsMax: 2 });
  await send("b", 2);
  await receive({ max: 2, leaseMs: 1000 });
  await nodes.clock.advance(2000);
  await send("a");
  const urgent = await receive({ max: 20 });
  // The worker is busy, so it releases this job, and asks for no other until it is idle.
  await receive({ max: 0, settle: { release: receiptsOf(await receive({ max: 19 })) } });
  await send("a");
  await nodes.clock.advance(100);
  const alone = await receive({ max: 20, settle: { ack: receiptsOf(urgent) } });
  expect(alone.messages).toMatchObject([{ queueAt: 1, isAlone: true }]);
  await receive({ max: 0, settle: { ack: receiptsOf(alone) } });
  expect(queuesOf(await receive({ max: 20 }))).toBe("a");
});

/** Makes the calls of one method to one queue wait until the returned function is called. */
function delayCalls(method: "countReady" | "receive" | "settle", queue: string) {
  const gate = Promise.withResolvers();
  const original = Coordinator.prototype[method];
  const spy = spyOn(Coordinator.prototype, method).mockImplementation(async function (...values) {
    if (this.log.name === `queue ${queue}`) await gate.promise;
    return original.apply(this, values);
  });
  return { resume: gate.resolve, [Symbol.dispose]: () => spy.mockRestore() };
}

async function resultAfter(nodes: NodeGroup, waitMs: number, receiving: Promise<unknown>) {
  let result = null;
  void receiving.then((received) => {
    result = received;
  });
  await nodes.clock.advance(waitMs);
  return result;
}

test("a queue that is slow to count is passed over, and served once it responds", async () => {
  using nodes = new NodeGroup();
  const { begin, send, receive } = await start(nodes);
  for (const name of NAMES) await send(name);
  using slow = delayCalls("countReady", "a");
  expect(queuesOf(await resultAfter(nodes, 400, begin({ max: 3 })))).toBe("bc");
  slow.resume();
  await nodes.clock.advance(100);
  expect(queuesOf(await receive({ max: 3 }))).toBe("a");
});

test("a receive that does not wait still gets the job of a slow queue, if no other has one", async () => {
  using nodes = new NodeGroup();
  const { begin, send } = await start(nodes);
  await send("a");
  using slow = delayCalls("countReady", "a");
  const receiving = begin({ max: 3 });
  await nodes.clock.advance(1000);
  slow.resume();
  expect(queuesOf(await settled(receiving))).toBe("a");
});

test("a queue that is slow to lease uses up little of the other leases, and its own are released", async () => {
  using nodes = new NodeGroup();
  const { begin, send, describe } = await start(nodes);
  for (const name of NAMES) await send(name);
  using slow = delayCalls("receive", "b");
  expect(queuesOf(await resultAfter(nodes, 300, begin({ max: 3, leaseMs: 1000 })))).toBe("ac");
  slow.resume();
  await nodes.clock.advance(100);
  expect(await describe("b")).toMatchObject({ ready: 1, leased: 0, failed: 0 });
});

test("a queue that is slow to settle does not hold up the extension of another's lease", async () => {
  using nodes = new NodeGroup();
  const { begin, send, receive } = await start(nodes);
  for (const name of NAMES) await send(name);
  const receipts = receiptsOf(await receive({ max: 3 }));
  using _slow = delayCalls("settle", "b");
  const extend = receipts.map((receipt) => ({ receipt, leaseMs: 1000 }));
  expect(await resultAfter(nodes, 300, begin({ max: 0, settle: { extend } }))).toEqual({ messages: [], stale: [], failed: [receipts[1]] });
});

test("a queue that can count but not lease is not asked in a tight loop, and its error is reported", async () => {
  using nodes = new NodeGroup();
  const { begin, send } = await start(nodes);
  await send("a");
  let receiveCount = 0;
  using _ = spyOn(Coordinator.prototype, "receive").mockImplementation(async () => {
    // Otherwise a failure would block this process.
    if (++receiveCount > 100) throw new Error("the receive spins");
    throw unavailable("the store is down");
  });
  const receiving = begin({ waitMs: 4800 }).catch(({ message }) => message);
  expect(await resultAfter(nodes, 5000, receiving)).toStartWith("the store is down");
  expect(receiveCount).toBeLessThan(15);
});

test("a job behind many delayed ones is found without a wait", async () => {
  using nodes = new NodeGroup();
  const { node, send, receive } = await start(nodes);
  const delayed = { key: null, headers: node.queues.messageHeaders(3_600_000, null), body: new Uint8Array(1) };
  for (let page = 0; page < 5; page++) await settled(node.queues.send("a", Array(1000).fill(delayed)));
  await send("a");
  expect(queuesOf(await receive({ max: 10 }))).toBe("a");
});

test("large jobs of several queues share the size of one response, and those left out lose no attempt", async () => {
  using nodes = new NodeGroup();
  const { send, receive } = await start(nodes);
  for (const name of NAMES) await send(name, 1, "x".repeat(3 * MIB));
  expect(queuesOf(await receive({ max: 3 }))).toBe("a");
  await nodes.clock.advance(100);
  const rest = await receive({ max: 3 });
  expect([queuesOf(rest), rest.messages.map(({ attempt }) => attempt)]).toEqual(["bc", [1, 1]]);
});

test("jobs that were leased for a client that has left are released", async () => {
  using nodes = new NodeGroup();
  const { node, begin, send, describe } = await start(nodes);
  await send("a");
  const client = new AbortController();
  const { receive } = Coordinator.prototype;
  using _ = spyOn(Coordinator.prototype, "receive").mockImplementation(function (...values) {
    return receive.apply(this, values).finally(() => client.abort());
  });
  expect(queuesOf(await settled(begin({}, node, client.signal)))).toBe("");
  expect(await describe("a")).toMatchObject({ ready: 1, leased: 0, failed: 0 });
});
