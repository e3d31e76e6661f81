/** How soon a worker notices the cancel of a silent job, and which requests that takes. */
import { expect, test } from "bun:test";
import { PicoClient, type QueueMessage } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { ScriptedQueue, WITH_OUTPUT } from "./scripted-queue.ts";

function untilAborted({ signal }: QueueMessage): Promise<unknown> {
  return new Promise((resolve) => signal.addEventListener("abort", resolve));
}

async function startJobs(receipts: readonly string[]): Promise<{ server: ScriptedQueue; aborted: string[] }> {
  const aborted: string[] = [];
  const handle = (message: QueueMessage) => untilAborted(message).then(() => aborted.push(message.receipt));
  const server = new ScriptedQueue().work(handle, { concurrency: 1000 });
  await server.deliver(receipts, WITH_OUTPUT);
  return { server, aborted };
}

test("a cancel aborts a silent job with output within a second, and leaves the others running", async () => {
  const { server, aborted } = await startJobs(["0.1", "1.1"]);
  await server.clock.advance(1000);
  server.stale.push("1.1");
  await server.clock.advance(1000);
  expect(aborted).toEqual(["1.1"]);
  expect(server.errors).toEqual([expect.stringMatching(/^JobWarning: .*cancelled/)]);
  await server.clock.advance(1000);
  expect(server.checks).toEqual([["0.1", "1.1"], ["0.1", "1.1"], ["0.1"]]);
  expect(server.extended).toEqual([]);
});

test("all jobs with output share one request a second, which leaves out plain jobs", async () => {
  const receipts = Array.from({ length: 200 }, (_, seq) => `${seq}.1`);
  const { server } = await startJobs(receipts);
  await server.deliver("200.1");
  await server.clock.advance(3000);
  expect(server.checks).toEqual([receipts, receipts, receipts]);
});

test("plain jobs and jobs that have ended cause no check, and a later job with output starts the checks again", async () => {
  const server = new ScriptedQueue().work((message) => (message.seq === 1 ? "done" : untilAborted(message)), { concurrency: 3 });
  await server.deliver("0.1");
  await server.deliver("1.1", WITH_OUTPUT);
  await server.clock.advance(3000);
  expect(server.checks).toEqual([]);
  await server.deliver("2.1", WITH_OUTPUT);
  await server.clock.advance(1000);
  expect(server.checks).toEqual([["2.1"]]);
});

test("if the checks fail, an extension notices the cancel", async () => {
  const { server, aborted } = await startJobs(["0.1", "1.1"]);
  server.checkReply = 503;
  await server.clock.advance(5000);
  expect(server.errors).toEqual([]);
  server.stale.push("1.1");
  await server.clock.advance(50_000);
  expect([aborted, server.end]).toEqual([["1.1"], null]);
});

test.each([
  [503, 3],
  ["reset", 3],
  ["hang", 1],
] as const)("a check that gets %p is not reported, and three seconds have %d of them", async (reply, count) => {
  const { server, aborted } = await startJobs(["0.1"]);
  server.checkReply = reply;
  await server.clock.advance(3000);
  expect([server.checks.length, server.errors, aborted]).toEqual([count, [], []]);
});

test("a worker of several queues checks a job at its own queue", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  // No extension is due before the test times out.
  for (const name of ["urgent", "bulk"]) await client.queue(name).create({ leaseMs: 3_600_000 });
  const job = client.queue("bulk").job(await client.queue("bulk").send(1, { output: true }));
  const handle = async (message: QueueMessage) => {
    // The report of the start must not be what notices the cancel.
    await message.report("stored");
    await Promise.all([untilAborted(message), job.cancel()]);
  };
  const errors: string[] = [];
  await client.work(["urgent", "bulk"], handle, { untilEmpty: true, onError: (error) => errors.push(String(error)) });
  expect(errors).toEqual([expect.stringContaining("cancelled")]);
}, 180_000);
