import { expect, test } from "bun:test";
import { PicoError } from "../../../src/lib/errors.ts";
import { codeOf } from "../../support/code-of.ts";
import { settled } from "../../support/manual-clock.ts";
import { TestNode } from "../../support/test-node.ts";

/** A gate that the test opens and closes. */
function makeGate() {
  const waiting: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];
  return {
    isOpen: true,
    waitCount: 0,
    whenOpen(): Promise<void> {
      this.waitCount += 1;
      return new Promise((resolve, reject) => waiting.push({ resolve, reject }));
    },
    open() {
      this.isOpen = true;
      for (const { resolve } of waiting.splice(0)) resolve();
    },
    fail() {
      for (const { reject } of waiting.splice(0)) reject(new PicoError("unavailable", "ownership not verified"));
    },
  };
}

const PRODUCER = { producer: { producerId: "p", producerEpoch: 0n, seq: 0n } };
const PAGE = { name: "/a", from: "start", recordsMax: 0, bytesMax: 1000 } as const;
/** Beyond the tail that this node knows. A node that has taken over may have more records. */
const ABOVE_TAIL = { ...PAGE, from: 7 } as const;
const FORK_ABOVE_TAIL = { fork: { sourceName: "/a", offset: 7, subOffset: 0 } } as const;

async function setUp() {
  const gate = makeGate();
  const node = await new TestNode({ gate }).start(1);
  await node.create("/a");
  await node.append("/a", "x", PRODUCER);
  return { gate, node };
}

test("an open gate is never waited on, and cached results are returned synchronously", async () => {
  const { gate, node } = await setUp();
  expect(node.streams.read(PAGE)).not.toBeInstanceOf(Promise);
  expect(node.streams.head("/a")).not.toBeInstanceOf(Promise);
  await node.append("/a", "x", PRODUCER);
  expect(gate.waitCount).toBe(0);
});

test("pages, stream info, duplicates and rejections wait until a closed gate opens", async () => {
  const { gate, node } = await setUp();
  const requests = [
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
  for (const request of requests) {
    gate.isOpen = false;
    let isSettled = false;
    const result = codeOf(request).finally(() => {
      isSettled = true;
    });
    for (let turns = 0; turns < 20; turns++) await new Promise((resolve) => setImmediate(resolve));
    expect([request.toString(), isSettled]).toEqual([request.toString(), false]);
    gate.open();
    await settled(result);
  }
  expect(gate.waitCount).toBe(requests.length);
});

test("waiting requests fail with unavailable if the gate does not open", async () => {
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
  while (gate.waitCount < codes.length) await new Promise((resolve) => setImmediate(resolve));
  gate.fail();
  expect(await Promise.all(codes)).toEqual(codes.map(() => "unavailable"));
});

test("a list omits the fields that only the owner knows while the gate is closed", async () => {
  const { gate, node } = await setUp();
  const list = async () => (await node.streams.list({ prefix: "/", after: null, limit: 10 })).items;
  expect(await list()).toMatchObject([{ name: "/a", nextOffset: 1 }]);
  gate.isOpen = false;
  expect(await list()).toMatchObject([{ name: "/a", nextOffset: null }]);
});

test("an abandoned node rejects every request without revealing whether the stream exists", async () => {
  const { node } = await setUp();
  node.streams.abandon();
  const requests = [() => node.streams.read(PAGE), () => node.streams.head("/a"), () => node.create("/a"), () => node.streams.delete("/a")];
  for (const request of requests) expect([request.toString(), await codeOf(request)]).toEqual([request.toString(), "unavailable"]);
});
