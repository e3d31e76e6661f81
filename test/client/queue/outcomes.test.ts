/** How jobs end, as the client shows it, against a real node. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import {
  JobWarning,
  PicoClient,
  type PicoQueue,
  type QueueMessage,
  type QueueSettingsInput,
  SnoozeError,
} from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { AUTH, issue, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

setDefaultTimeout(180_000);

const DRAIN = { untilEmpty: true, onError: () => {} };

let node: MemoryNode;
let root: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  root = new PicoClient({ url: node.pico, token: ROOT });
});
afterAll(() => node[Symbol.asyncDispose]());

async function create(name: string, settings: QueueSettingsInput = {}): Promise<PicoQueue> {
  await root.queue(name).create(settings);
  return root.queue(name);
}

async function queueAs(name: string, scope: object): Promise<PicoQueue> {
  return new PicoClient({ url: node.pico, token: await issue(node, { audiences: ["pico"], ...scope }) }).queue(name);
}

test("describe and jobs pass on how jobs ended", async () => {
  const queue = await create("ends");
  const succeeded = await queue.send(1, { unique: "u" });
  const duplicate = await queue.send(2, { unique: "u" });
  await queue.work(() => {}, DRAIN);
  const purged = await queue.send(3, { unique: "u" });
  await queue.purge();
  const endedAtMs = expect.any(Number);
  expect(await Array.fromAsync(queue.jobs({ state: "done", pageSize: 1 }))).toMatchObject([
    { ref: succeeded, state: "done", outcome: "succeeded", endedAtMs, attempts: 1, message: null },
    { ref: duplicate, outcome: "duplicate", endedAtMs, duplicateOf: succeeded },
  ]);
  expect(await queue.job(purged).describe()).toMatchObject({ outcome: "purged", endedAtMs, attempts: 0 });
  expect(await Array.fromAsync(queue.jobs())).toEqual([]);
  expect(await queue.describe()).toMatchObject({ succeeded: 1, failed: 0, historyMax: 1000 });
  await expect(queue.send(4, { unique: "" })).rejects.toThrow("option unique must be a string");
});

const circular: Record<string, unknown> = {};
circular.self = circular;

test.each([
  ["large", "x".repeat(5 * MIB)],
  ["circular", circular],
])("the sender of a job whose result is %s learns that it succeeded", async (name, value) => {
  const queue = await create(name);
  const ending = queue.job(await queue.send(1, { output: true })).result();
  const ended = ending.catch((error: unknown) => error);
  const errors: unknown[] = [];
  const worker = await queueAs(name, { ops: ["read"], streams: [{ prefix: `/${name}` }] });
  await worker.work(() => value, { untilEmpty: true, onError: (error) => errors.push(error) });
  expect(errors).toEqual([expect.any(JobWarning)]);
  expect(await ended).toMatchObject({ reason: "removed", outcome: "succeeded", message: expect.stringContaining("the job succeeded") });
});

test("a short job has its start, progress and result, whose numbers keep their digits", async () => {
  const queue = await create("digits");
  const job = queue.job(await queue.send(1, { output: true }));
  const large = (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON("1234567890123456789");
  await queue.work((message) => message.report([large, '"],']).then(() => large), DRAIN);
  const reports: unknown[] = [];
  expect(await job.result<string>({ parse: String, onProgress: (json) => reports.push(json) })).toBe("1234567890123456789");
  expect(reports).toEqual(['[1234567890123456789,"\\"],"]']);
  const events = await Array.fromAsync(root.stream(await job.outputStream()).records(), (record) => record.json());
  expect(events).toMatchObject([{ type: "started", attempt: 1 }, { type: "progress" }, { type: "result" }]);
});

test("onAttempt precedes the reports of each run, through a retry, a snooze and a redrive, both live and replayed", async () => {
  const queue = await create("attempts", { attemptsMax: 2, backoffMs: 0 });
  const job = queue.job(await queue.send(1, { output: true }));
  const follow = async (): Promise<unknown[]> => {
    const seen: unknown[] = [];
    const onAttempt = async (attempt: number) => {
      await new Promise(setImmediate);
      seen.push(attempt);
    };
    const end = await job.result({ onAttempt, onProgress: (...values) => seen.push(values) }).catch(String);
    return [...seen, end];
  };
  const failures = [new Error("first"), new SnoozeError(1), new Error("last")];
  let runs = 0;
  const handle = async (message: QueueMessage) => {
    await message.report(`run ${++runs}`);
    if (failures.length > 0) throw failures.shift();
    return "done";
  };
  const live = follow();
  await queue.work(handle, DRAIN);
  const untilDeath = [1, ["run 1"], 2, ["run 2"], 2, ["run 3"]];
  expect(await live).toEqual([...untilDeath, expect.stringContaining("last")]);

  await job.retry();
  await queue.work(handle, DRAIN);
  expect(await follow()).toEqual([...untilDeath, 1, ["run 4"], "done"]);
});

test("onAttempt gets every attempt without onProgress, however many reports follow", async () => {
  const queue = await create("only-attempts");
  const job = queue.job(await queue.send(1, { output: true }));
  await queue.work((message) => Promise.all(Array.from({ length: 50 }, (_, index) => message.report(index))), DRAIN);
  const attempts: number[] = [];
  await job.result({ onAttempt: (attempt) => attempts.push(attempt) });
  expect(attempts).toEqual([1]);
});

test("a snooze by a handler or a settle spends no attempt", async () => {
  const queue = await create("snoozed", { attemptsMax: 1 });
  const job = queue.job(await queue.send(1, { output: true }));
  const [{ receipt } = expect.unreachable()] = await queue.receive();
  expect(await queue.settle({ snooze: [{ receipt, delayMs: 3_600_000 }] })).toEqual({ stale: [] });
  expect(await job.describe()).toMatchObject({ state: "delayed", attempts: 0 });
  await job.retry();
  const attempts: number[] = [];
  await root.work(["snoozed", "snoozed"], ({ attempt }) => (attempts.push(attempt) < 3 ? Promise.reject(new SnoozeError(1)) : 7), DRAIN);
  expect([attempts, await job.result()]).toEqual([[1, 1, 1], 7]);
});

test.each(["keyConcurrencyMax", "concurrencyMax"])(
  "a handler that has timed out does not overlap with the next under %s",
  async (limit) => {
    const queue = await create(limit, { [limit]: 1, attemptsMax: 1 });
    for (const value of [0, 1]) await queue.send(value, { key: "k" });
    const first = Promise.withResolvers<void>();
    const events: string[] = [];
    const handle = async ({ seq }: { seq: number }) => {
      events.push(`start ${seq}`);
      if (seq === 0) await first.promise;
    };
    const onError = (error: unknown) => events.push(error instanceof JobWarning ? "late success" : "timeout");
    const working = queue.work(handle, { untilEmpty: true, concurrency: 2, timeoutMs: 10, onError });
    await eventually("the first has timed out", async () => events.includes("timeout"));
    expect(await queue.describe()).toMatchObject({ ready: 1, leased: 1 });
    events.push("end 0");
    first.resolve();
    await working;
    expect(events).toEqual(["start 0", "timeout", "end 0", "late success", "start 1"]);
  },
);
