/** Calls that end together settle in the order in which they were made, whether or not they have recorded their caller's frames. */
import { expect, test } from "bun:test";
import { withCallerFrames } from "../../src/client/core/errors/caller-frames.ts";
import { PicoClient } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";

const INDEXES = Array.from({ length: 12 }, (_, index) => index);

async function settlingOrder(call: (index: number) => Promise<unknown>): Promise<number[]> {
  const order: number[] = [];
  const settling = INDEXES.map((index) => {
    const note = () => order.push(index);
    return call(index).then(note, note);
  });
  await Promise.all(settling);
  return order;
}

test("a burst of appends or sends settles in order", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const stream = client.stream("/events");
  const queue = client.queue("jobs");
  await Promise.all([stream.create(), queue.create()]);
  const producer = stream.producer({ id: "writer" });
  expect(await settlingOrder((index) => producer.append(`record ${index}`))).toEqual(INDEXES);
  expect(await settlingOrder((index) => queue.send(index))).toEqual(INDEXES);
  await producer.close();
});

test("a burst of calls that fail rejects in order", async () => {
  const handle = { fail: withCallerFrames(() => Promise.reject(new Error("no luck"))) };
  expect(await settlingOrder(() => handle.fail())).toEqual(INDEXES);
});

test("the first item of an iterator is not overtaken by later ones", async () => {
  const iterator = withCallerFrames(async function* () {
    yield await Promise.reject(new Error("no luck"));
  })();
  expect(await settlingOrder(() => iterator.next())).toEqual(INDEXES);
});
