import { afterEach, beforeEach, expect, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { BaseCoordinator } from "../../../src/services/coordination/base-coordinator.ts";
import { CoordinatorHost } from "../../../src/services/coordination/coordinator-host.ts";
import { StateLog } from "../../../src/services/coordination/state-log.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { append, create, NodeGroup, ownerOf, startTransfer } from "../ownership/node-group.ts";

const NAME = "counter a";
const UNAVAILABLE = { code: "unavailable" };

interface CounterRecord {
  readonly count: number;
}

/** The smallest coordinator. */
class Counter extends BaseCoordinator<CounterRecord> {
  #count = 0;
  isRunning = false;

  static async load({ streams }: NodeCore, name: string): Promise<Counter> {
    const records: CounterRecord[] = [];
    const log = await StateLog.open<CounterRecord>({ streams, log: silentLog }, name, 1, (record) => records.push(record));
    const counter = new Counter(nodes.clock, log);
    counter.#count = records.at(-1)?.count ?? 0;
    return counter;
  }

  increment(): Promise<number> {
    return this.respond(() => {
      this.write({ count: ++this.#count });
      return this.#count;
    });
  }

  /** As a timer does, with no request that waits for the write. */
  incrementInBackground(): void {
    this.write({ count: ++this.#count });
  }

  start(): void {
    this.isRunning = true;
  }

  protected onEnd(): void {
    this.isRunning = false;
  }

  protected writeSnapshot(): void {
    this.log.writeSnapshot([{ count: this.#count }]);
  }
}

let nodes: NodeGroup;
let first: NodeCore;
let second: NodeCore;
let stopping: AbortController;

beforeEach(async () => {
  nodes = new NodeGroup();
  stopping = new AbortController();
  first = await nodes.start(1);
  second = await nodes.start(2);
  await nodes.clock.advance(2000);
  await create(first, NAME);
});
afterEach(() => nodes[Symbol.dispose]());

/** A load reads the stream, and then waits for `delay`. */
function hostOn(node: NodeCore, delay?: Promise<void>): CoordinatorHost<Counter> {
  const deps = { metadata: node.metadata, streams: node.streams, stopping: stopping.signal };
  return new CoordinatorHost(deps, { load: (name) => Counter.load(node, name).finally(() => delay) });
}

function increment(host: CoordinatorHost<Counter>): Promise<number> {
  return settled(host.get(NAME).then((counter) => counter.increment()));
}

async function moveTo(nodeId: number): Promise<void> {
  await startTransfer(first, NAME, nodeId);
  await nodes.until("the stream has moved", () => [first, second].every((node) => ownerOf(node, NAME) === nodeId));
}

const ENDINGS: Record<string, () => unknown> = {
  "its stream moves": () => moveTo(2),
  "its stream is deleted": () => settled(first.streams.delete(NAME)),
  "the node stops": () => stopping.abort(),
  "its stream moves, grows and comes back": async () => {
    await moveTo(2);
    await increment(hostOn(second));
    await moveTo(1);
  },
};

test("concurrent requests share one coordinator, and the next owner goes on from its state", async () => {
  const host = hostOn(first);
  expect(await Promise.all([increment(host), increment(host)])).toEqual([1, 2]);
  await moveTo(2);
  expect(await increment(hostOn(second))).toBe(3);
});

test.each(Object.entries(ENDINGS))("a coordinator ends when %s", async (_, happen) => {
  const host = hostOn(first);
  const counter = await settled(host.get(NAME));
  expect(counter.isRunning).toBe(true);
  await happen();
  expect([counter.isRunning, host.size]).toEqual([false, 0]);
  await expect(counter.increment()).rejects.toMatchObject(UNAVAILABLE);
});

test.each(Object.entries(ENDINGS))("a coordinator never starts if %s during the load", async (_, happen) => {
  const delay = Promise.withResolvers<void>();
  const host = hostOn(first, delay.promise);
  const load = host.get(NAME);
  await quiet();
  await happen();
  delay.resolve();
  await expect(load).rejects.toMatchObject(UNAVAILABLE);
  expect(host.size).toBe(0);
});

test("a failed write ends the coordinator, and the next request loads what is stored", async () => {
  const host = hostOn(first);
  await increment(host);
  await settled(Promise.resolve(append(first, NAME, JSON.stringify({ version: 1, count: 10 }))));
  await expect(increment(host)).rejects.toMatchObject(UNAVAILABLE);
  expect(await increment(host)).toBe(11);
});

test("a failed write ends the coordinator even if no request waits for it", async () => {
  const host = hostOn(first);
  const counter = await settled(host.get(NAME));
  await settled(Promise.resolve(append(first, NAME, JSON.stringify({ version: 1, count: 10 }))));
  counter.incrementInBackground();
  await nodes.until("the coordinator has ended", () => !counter.isRunning);
  expect(host.size).toBe(0);
  expect(await increment(host)).toBe(11);
});

test("only coordinators that are in memory are counted", async () => {
  const host = hostOn(first);
  await create(first, "counter b");
  expect(await settled(host.find("counter c"))).toBeNull();
  const counter = await settled(host.get("counter b"));
  expect(host.size).toBe(1);
  counter.end();
  expect(host.size).toBe(0);
  expect(await increment(host)).toBe(1);
});

test("a request finds a stream that was created during the load of an earlier request", async () => {
  const name = "counter b";
  const slowLookup = Promise.withResolvers<void>();
  const streams = { head: (each: string) => Promise.try(() => first.streams.head(each)).finally(() => slowLookup.promise) };
  const host = new CoordinatorHost(
    { metadata: first.metadata, streams, stopping: stopping.signal },
    { load: (each) => Counter.load(first, each) },
  );
  const early = host.find(name);
  await nodes.clock.advance(100);
  await create(first, name);
  const late = host.find(name);
  slowLookup.resolve();
  expect(await settled(early)).toBeNull();
  expect(await settled(late)).toBeInstanceOf(Counter);
});
