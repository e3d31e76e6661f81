import { expect, test } from "bun:test";
import { PicoError } from "../../src/lib/errors.ts";
import { codeOf } from "../support/code-of.ts";
import { settled } from "../support/manual-clock.ts";
import { TestNode } from "../support/test-node.ts";

/** A gate that the test opens and closes. */
function makeGate() {
  const waiting: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];
  return {
    isOpen: true,
    asked: 0,
    whenOpen(): Promise<void> {
      this.asked += 1;
      return new Promise((resolve, reject) => waiting.push({ resolve, reject }));
    },
    open() {
      this.isOpen = true;
      for (const { resolve } of waiting.splice(0)) resolve();
    },
    refuse() {
      for (const { reject } of waiting.splice(0)) reject(new PicoError("unavailable", "no proof"));
    },
  };
}

const PRODUCER = { producer: { producerId: "p", producerEpoch: 0n, seq: 0n } };
const PAGE = { name: "/a", from: "start", recordsMax: 0, bytesMax: 1000 } as const;
/** Refused by what this node knows; a node that has taken over may have more. */
const ABOVE_TAIL = { ...PAGE, from: 7 } as const;
const FORK_ABOVE_TAIL = { fork: { sourceName: "/a", offset: 7, subOffset: 0 } } as const;

async function setUp() {
  const gate = makeGate();
  const node = await new TestNode({ gate }).start(1);
  await node.create("/a");
  await node.append("/a", "x", PRODUCER);
  return { gate, node };
}

test("while the gate is open nothing is asked, and what is at hand comes without a promise", async () => {
  const { gate, node } = await setUp();
  expect(node.streams.read(PAGE)).not.toBeInstanceOf(Promise);
  expect(node.streams.head("/a")).not.toBeInstanceOf(Promise);
  await node.append("/a", "x", PRODUCER);
  expect(gate.asked).toBe(0);
});

test("while it is closed pages, facts, duplicates and refusals wait, and come once it opens", async () => {
  const { gate, node } = await setUp();
  const asks = [
    () => node.streams.read(PAGE),
    () => node.streams.read(ABOVE_TAIL),
    () => node.streams.head("/a"),
    () => node.append("/a", "x", PRODUCER),
    () => node.append("/a", "y", { matchTail: 7n }),
    () => node.create("/a"),
    () => node.create("/a", { contentType: "application/json" }),
    () => node.create("/fork", FORK_ABOVE_TAIL),
    () => node.streams.trim("/a", 0n),
  ];
  for (const ask of asks) {
    gate.isOpen = false;
    let isAnswered = false;
    const answer = codeOf(ask).finally(() => {
      isAnswered = true;
    });
    for (let turns = 0; turns < 20; turns++) await new Promise((resolve) => setImmediate(resolve));
    expect([ask.toString(), isAnswered]).toEqual([ask.toString(), false]);
    gate.open();
    await settled(answer);
  }
  expect(gate.asked).toBe(asks.length);
});

test("where it does not open all of them are unavailable", async () => {
  const { gate, node } = await setUp();
  gate.isOpen = false;
  const codes = [
    codeOf(() => node.streams.read(PAGE)),
    codeOf(() => node.streams.read(ABOVE_TAIL)),
    codeOf(() => node.streams.head("/a")),
    codeOf(() => node.append("/a", "x", PRODUCER)),
    codeOf(() => node.append("/a", "y", { matchTail: 7n })),
    codeOf(() => node.create("/a")),
    codeOf(() => node.create("/a", { contentType: "application/json" })),
    codeOf(() => node.create("/fork", FORK_ABOVE_TAIL)),
    codeOf(() => node.streams.trim("/a", 0n)),
  ];
  while (gate.asked < codes.length) await new Promise((resolve) => setImmediate(resolve));
  gate.refuse();
  expect(await Promise.all(codes)).toEqual(codes.map(() => "unavailable"));
});

test("while it is closed a list has the streams without what only their owner knows", async () => {
  const { gate, node } = await setUp();
  const list = async () => (await node.streams.list({ prefix: "/", after: null, limit: 10 })).items;
  expect(await list()).toMatchObject([{ name: "/a", nextOffset: 1 }]);
  gate.isOpen = false;
  expect(await list()).toMatchObject([{ name: "/a", nextOffset: null }]);
});

test("a node that has given its streams up tells nothing of them, not even that one exists", async () => {
  const { node } = await setUp();
  node.streams.abandon();
  const asks = [() => node.streams.read(PAGE), () => node.streams.head("/a"), () => node.create("/a"), () => node.streams.delete("/a")];
  for (const ask of asks) expect([ask.toString(), await codeOf(ask)]).toEqual([ask.toString(), "unavailable"]);
});
