/** What a handler, `onError` and the default log say about a job that fails. */
import { expect, spyOn, test } from "bun:test";
import { JobError, PermanentError, type QueueHandler, type QueueMessage, RetryLaterError } from "../../../src/client/index.ts";
import { refOf, ScriptedQueue } from "./scripted-queue.ts";
import { fail, Scene } from "./step-scene.ts";

/** Fails one delivery. Returns `isLastAttempt` at the handler's start and in `onError`, and the job's state afterwards. */
async function failOnce(scene: Scene, handler: QueueHandler = fail): Promise<unknown[]> {
  const seen: unknown[] = [];
  const note = (job: QueueMessage) => seen.push(job.isLastAttempt);
  const handle = (job: QueueMessage) => {
    note(job);
    return handler(job);
  };
  const state = await scene.deliver(handle, { onError: (_: unknown, job: QueueMessage) => note(job) });
  return [...seen, state];
}

const RETRIED = [false, false, "ready"];
const DIES = [true, true, "dead"];

test.each([
  ["the queue's limit", { attemptsMax: 2 }, {}],
  ["a job's lower limit", { attemptsMax: 5 }, { attemptsMax: 2 }],
  ["a job's higher limit", { attemptsMax: 1 }, { attemptsMax: 2 }],
  ["a job's limit in a queue without one", { attemptsMax: null }, { attemptsMax: 2 }],
])("the last attempt follows %s, also after a redrive", async (_case, settings, options) => {
  await using scene = await Scene.withJob(settings, options);
  expect([await failOnce(scene), await failOnce(scene)]).toEqual([RETRIED, DIES]);
  await scene.queue.redrive();
  expect([await failOnce(scene), await failOnce(scene)]).toEqual([RETRIED, DIES]);
});

test("the last attempt follows changes of the queue's limit", async () => {
  await using scene = await Scene.withJob({ attemptsMax: 2 });
  await failOnce(scene);
  await scene.queue.updateSettings({ attemptsMax: null });
  expect(await failOnce(scene)).toEqual(RETRIED);
  await scene.queue.updateSettings({ attemptsMax: 1 });
  expect(await failOnce(scene)).toEqual(DIES);
});

test("an attempt that stores a step is no longer the last, but one that only reads it is", async () => {
  await using scene = await Scene.withJob({ attemptsMax: 2 });
  const failAfterStep = (job: QueueMessage) => job.step("a", () => 1).then(fail);
  await failOnce(scene);
  expect(await failOnce(scene, failAfterStep)).toEqual([true, false, "ready"]);
  expect(await failOnce(scene, failAfterStep)).toEqual(DIES);
});

test("a last attempt that stores a step still ends the job with a permanent error", async () => {
  await using scene = await Scene.withJob({ attemptsMax: 2 });
  async function giveUp(job: QueueMessage): Promise<never> {
    if (!job.isLastAttempt) throw new Error("declined");
    await job.step("mark failed", scene.does("mark failed"));
    throw new PermanentError("giving up");
  }
  expect([await failOnce(scene, giveUp), await failOnce(scene, giveUp), scene.ran]).toEqual([RETRIED, DIES, ["mark failed"]]);
});

test("a permanent error makes any attempt the last", async () => {
  await using scene = await Scene.withJob();
  expect(await failOnce(scene, () => Promise.reject(new PermanentError("refused")))).toEqual([false, true, "dead"]);
});

test("a job keeps its id in a dead-letter queue, and after it is moved back", async () => {
  await using scene = await Scene.withJob();
  const [orders, failed] = [scene.client.queue("orders"), scene.client.queue("failed")];
  await failed.create();
  await orders.create({ deadLetters: "/failed" });
  await orders.send(1, { id: "order-1" });
  await orders.send(2);
  const sent = await orders.receive({ max: 2 });
  await orders.settle({ reject: sent.map(({ receipt }: QueueMessage) => ({ receipt })) });
  const letters = await Array.fromAsync<QueueMessage>(orders.deadLetters());
  const waiting = await failed.receive({ max: 2, waitMs: 10_000 });
  await failed.settle({ release: waiting.map(({ receipt }: QueueMessage) => receipt) });
  await orders.redrive();
  const moved = await orders.receive({ max: 2, waitMs: 10_000 });
  for (const jobs of [sent, letters, waiting, moved]) expect(jobs.map(({ id }: QueueMessage) => id)).toEqual(["order-1", null]);
});

test("the log names the job's own queue, its reference and its fate, with only the program's frames", async () => {
  using warn = spyOn(console, "warn").mockReturnValue();
  await using scene = await Scene.withJob({ attemptsMax: 2 });
  await scene.client.queue("urgent").create();
  const stopping = new AbortController();
  function renderInvoice(job: QueueMessage): never {
    if (job.attempt === 2) stopping.abort();
    throw new Error("no template");
  }
  await scene.client.work(["urgent", "jobs"], renderInvoice, { signal: stopping.signal });

  const { ref } = await scene.job.describe();
  const frame = expect.stringMatching(/^ +at renderInvoice .*last-attempt\.ci\.test\.ts:\d+/);
  expect(warn.mock.calls.map(([text]) => text.split("\n"))).toEqual([
    [`queue jobs: attempt 1 of job ${ref} failed, and the job will be retried: no template`, frame],
    [`queue jobs: attempt 2 of job ${ref} failed, and the job becomes a dead letter: no template`, frame],
  ]);
});

test("the log names a failed step, and says what becomes of it and of the job", async () => {
  using warn = spyOn(console, "warn").mockReturnValue();
  await using scene = await Scene.withJob({ attemptsMax: 2 });
  function ship(): never {
    throw new Error("no carrier");
  }
  await scene.workToEnd((job: QueueMessage) => job.step("ship", ship));
  const { ref } = await scene.job.describe();
  const frame = expect.stringMatching(/^ +at ship .*last-attempt\.ci\.test\.ts:\d+/);
  expect(warn.mock.calls.map(([text]) => text.split("\n").slice(0, 2))).toEqual([
    [`queue jobs: attempt 1 of step "ship" in job ${ref} failed, and the step will be retried: no carrier`, frame],
    [`queue jobs: attempt 2 of step "ship" in job ${ref} failed, and the step is not tried again: no carrier`, frame],
    [`queue jobs: job ${ref} did not catch the failure of step "ship", and becomes a dead letter: no carrier`, frame],
  ]);
});

test("the log of a child's error has only the program's frames, and none that is cut off", async () => {
  using warn = spyOn(console, "warn").mockReturnValue();
  const ownFrame = "    at charge (/app/payments.js:3:9)";
  const clientFrame = `    at #handle (${Bun.resolveSync("../../../src/client/queue/working/attempt.ts", import.meta.dir)}:1:1)`;
  const stored = ["declined", "by the bank", ownFrame, clientFrame, "    at run (node:internal/timers:1:1)", "    at async #run (/ap"];
  const error = new JobError({ type: "dead", error: stored.join("\n") }, { queue: "payments", ref: "p" });
  const server = new ScriptedQueue().work(() => Promise.reject(error), { onError: undefined as never });
  await server.deliver("0.1");
  await server.stop();
  expect(warn.mock.calls[0]?.[0].split("\n").filter((line: string) => !line.includes(import.meta.file))).toEqual([
    `queue q: attempt 1 of job ${refOf(0)} failed, and the job becomes a dead letter: JobError: child p in queue payments: declined`,
    "by the bank",
    ownFrame,
  ]);
});

test.each([
  ["a permanent error", {}, new PermanentError("no luck"), "failed, and the job becomes a dead letter: no luck\n    at "],
  [
    "a retry that is asked for too late",
    { attemptsMax: 1 },
    new RetryLaterError("busy", 1),
    "failed, and the job becomes a dead letter: busy",
  ],
])("the log promises no retry after %s", async (_case, members, error, expected) => {
  using warn = spyOn(console, "warn").mockReturnValue();
  const server = new ScriptedQueue().work(() => Promise.reject(error), { onError: undefined as never });
  await server.deliver("0.1", members);
  await server.stop();
  expect(warn.mock.calls).toEqual([[expect.stringContaining(`queue q: attempt 1 of job ${refOf(0)} ${expected}`)]]);
});

test("a job that is sent with the headers of a dead letter does not show that letter's id", async () => {
  await using scene = await Scene.withJob();
  const [orders, failed, alerts] = ["orders", "failed", "alerts"].map((name) => scene.client.queue(name));
  await Promise.all([failed.create(), alerts.create()]);
  await orders.create({ deadLetters: "/failed", attemptsMax: 1 });
  await orders.send(1, { id: "order-1" });
  await orders.settle({ reject: (await orders.receive()).map(({ receipt }: QueueMessage) => ({ receipt })) });
  const [letter] = await failed.receive({ waitMs: 10_000 });
  await alerts.send(2, { headers: letter.headers.filter(({ name }) => name !== "pico-message-id") });
  await alerts.send(3, { headers: letter.headers });
  const sent = await alerts.receive({ max: 2, waitMs: 10_000 });
  expect([letter, ...sent].map(({ id }) => id === "order-1")).toEqual([true, false, false]);
});

test.each([
  [2, "the job may run again"],
  [1, "that was the last attempt, so the job may become a dead letter"],
])("the report of an expired lease gives the job's fate if attemptsMax is %d", async (attemptsMax, fate) => {
  await using scene = await Scene.withJob({ attemptsMax });
  await scene.deliver(() => {
    scene.pausedMs += 60_000;
  });
  expect(scene.errors).toEqual([expect.stringContaining(`the lease expired before it could be extended: ${fate};`)]);
});
