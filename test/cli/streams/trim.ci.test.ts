/** `pico trim` on a stream that holds the jobs of a queue. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

let node: MemoryNode;
let client: PicoClient;
beforeAll(async () => {
  node = await MemoryNode.start();
  client = new PicoClient({ url: node.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

async function pico(line: string): Promise<[number, string]> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  return [await runProgram(line.split(" "), self), self.errorText];
}

const refusalFor = (queue: string): [number, string] => [1, expect.stringMatching(`"${queue}" has 1 unfinished job\\b.*--force`)];

test("a source is trimmed only once the jobs of all its queues have finished", async () => {
  await pico("create /orders");
  const billing = client.queue("billing");
  const shipping = client.queue("shipping");
  for (const queue of [billing, shipping]) await queue.create({ source: "/orders" });
  await billing.send("order");
  await billing.work(() => {}, { untilEmpty: true });
  expect(await pico("trim /orders --seq 1")).toEqual(refusalFor("shipping"));

  const bodies: unknown[] = [];
  await shipping.work((job) => void bodies.push(job.json()), { untilEmpty: true });
  expect(bodies).toEqual(["order"]);
  expect(await pico("trim /orders --seq 1")).toEqual([0, "trimmed start=1\n"]);
});

test("the partition of a source is refused too, unless the trim is forced", async () => {
  await pico("create /reminders --partitions 2");
  const queue = client.queue("reminders");
  await queue.create();
  await queue.send("later", { delayMs: 3_600_000 });
  expect(await pico("trim /reminders --partition 0 --seq 1")).toEqual(refusalFor("reminders"));
  expect(await pico("trim /reminders --partition 0 --seq 1 --force")).toEqual([0, expect.stringContaining("trimmed")]);
});

test("a stream of dead letters is not trimmed while a redriven job waits in it", async () => {
  const queue = client.queue("refunds");
  await queue.create({ attemptsMax: 1 });
  await queue.send("refund");
  await queue.work(() => Promise.reject(new Error("the bank is down")), { untilEmpty: true, onError: () => {} });
  await queue.redrive();
  expect(await pico("trim /refunds/dead --seq 1")).toEqual(refusalFor("refunds"));
});

test("the jobs of other streams do not hold up a trim", async () => {
  const queue = client.queue("mail");
  await queue.create();
  await queue.send("welcome");
  await pico("create /mail/log");
  expect(await pico("trim /mail/log --seq 0")).toEqual([0, "trimmed start=0\n"]);
});
