/** An error leads to the program's own call, and says what a wrong argument should have been. */
import { afterAll, expect, test } from "bun:test";
import { PicoClient, type QueueMessage, RetryLaterError, SnoozeError } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { Scene } from "./queue/step-scene.ts";

const node = await MemoryNode.start();
afterAll(() => node[Symbol.asyncDispose]());

const client = new PicoClient({ url: node.pico });
const queue = client.queue("missing");
const stream = client.stream("/missing");
const FIVE_MINUTES = "5m" as never;
const REMEDY = 'is "5m"; pass a number of milliseconds, such as 300000 for 5 minutes';

test.each<[string, () => Promise<unknown>]>([
  ["send", async () => void (await queue.send(1))],
  ["describe", async () => void (await queue.describe())],
  ["work", async () => void (await queue.work(() => {}))],
  ["work on several queues", async () => void (await client.work(["missing", "absent"], () => {}))],
  ["result", async () => void (await queue.job("a-0-0-1").result())],
  ["a list of jobs", () => Array.fromAsync(queue.jobs())],
  ["append", async () => void (await stream.append("x"))],
  ["a producer's append", async () => void (await stream.producer({ id: "p" }).append("x"))],
  ["a read", () => Array.fromAsync(stream.records())],
  ["an append to a topic", async () => void (await client.topic("/missing").append("x"))],
])("the stack of a failed %s begins with its caller", async (_case, call) => {
  const error = await call().catch((reason) => reason);
  const [heading, frame] = error.stack.split("\n");
  expect(heading).toStartWith("StreamError: there is no ");
  expect(frame).toContain(import.meta.path);
});

test("the errors of a burst of sends lead to its first call, and those of another handle to their own", async () => {
  async function sendInBurst(): Promise<void> {
    await queue.send(1);
  }
  async function sendOther(): Promise<void> {
    await client.queue("absent").send(1);
  }
  const stackOf = (call: () => Promise<void>) => call().catch((reason) => reason.stack);
  const [burst, other] = await Promise.all([Promise.all(Array(50).fill(sendInBurst).map(stackOf)), stackOf(sendOther)]);
  expect(burst).toEqual(Array(50).fill(expect.stringContaining("sendInBurst")));
  expect(other).toContain("sendOther");
});

test("the reason of a signal keeps its own stack", async () => {
  const reason = new Error("stopped");
  const { stack } = reason;
  await expect(queue.describe({ signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
  expect(reason.stack).toBe(stack);
});

test.each<[string, () => unknown]>([
  ["delayMs", () => queue.send(1, { delayMs: FIVE_MINUTES })],
  ["timeoutMs", () => queue.work(() => {}, { timeoutMs: FIVE_MINUTES })],
  ["waitMs", () => queue.receive({ waitMs: FIVE_MINUTES })],
  ["retentionMs", () => stream.create({ retentionMs: FIVE_MINUTES })],
  ["timeoutMs", () => new PicoClient({ url: node.pico, timeoutMs: FIVE_MINUTES })],
  ["silenceMs", () => new PicoClient({ url: node.pico, silenceMs: FIVE_MINUTES })],
  ["the delay of a snooze", () => new SnoozeError(FIVE_MINUTES)],
])("a string as %s is rejected with the remedy", async (subject, call) => {
  await expect(Promise.try(call)).rejects.toThrow(`${subject} ${REMEDY}`);
});

test("digits in a string are shown in quotes", async () => {
  await expect(queue.work(() => {}, { concurrency: "8" as never })).rejects.toThrow('invalid concurrency "8": expected an integer');
});

test.each<[string, (job: QueueMessage) => unknown]>([
  [`the duration of the step "s" ${REMEDY}`, (job) => job.sleep("s", FIVE_MINUTES)],
  [`the duration of the step "w" ${REMEDY}`, (job) => job.waitFor("w", FIVE_MINUTES)],
  [`the delay of RetryLaterError ${REMEDY}`, () => Promise.reject(new RetryLaterError("busy", FIVE_MINUTES))],
  ["the name of a step has 300 characters; pass 1 to", (job) => job.step("n".repeat(300), () => 1)],
])("a worker reports that %s", async (expected, handler) => {
  await using scene = await Scene.withJob();
  await scene.deliver(handler);
  expect(scene.errors.at(-1)).toContain(expected);
});
