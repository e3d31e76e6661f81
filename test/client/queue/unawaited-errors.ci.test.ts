/**
 * Each error that the client throws into a handler, in an async function that the handler does not await yet. It may fail the attempt, but
 * must not end the worker's process.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { PermanentError, PicoClient, type PicoJob } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const folder = await makeTemporaryFolder();
const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(async () => {
  await node[Symbol.asyncDispose]();
  await folder[Symbol.asyncDispose]();
});
const entrypoints = [join(import.meta.dir, "../../../src/client/index.ts")];
await Bun.build({ entrypoints, target: "node", outdir: folder.path, naming: "client.mjs" });

/** The body of a handler that starts two async functions, and awaits them in turn. The first waits for a signal. */
const inTurn = (second: string): string => `
  const first = (async () => await job.waitFor("first", Infinity))();
  const second = (async () => await ${second})();
  return [await first, await second];`;

let queueCount = 0;

async function newJob(value: unknown = "order") {
  const queue = client.queue(`jobs-${queueCount++}`);
  const children = client.queue(`${queue.name}-children`);
  for (const each of [queue, children]) await each.create({ attemptsMax: 1, leaseMs: 120_000 });
  return { queue, children, job: queue.job(await queue.send(value, { output: true })) };
}

interface Worker {
  readonly queue: string;
  readonly handler: string;
  readonly options?: object | undefined;
  readonly isUntyped?: boolean | undefined;
}

/** Runs a worker in a process of its own, until its queue is empty. */
async function runWorker(runtime: string, { queue, handler, options = {}, isUntyped = false }: Worker) {
  const program = `
    import { defineQueue, PicoClient, unchecked } from "./client.mjs";
    const client = new PicoClient({ url: "${node.pico}" });
    const validate = (value) => (typeof value === "boolean" ? { value } : { issues: [{ message: "expected a boolean" }] });
    const boolean = { "~standard": { version: 1, vendor: "test", validate } };
    const typed = defineQueue(client, "${queue}", { body: unchecked(), signals: { first: boolean, second: boolean } });
    const children = defineQueue(client, "${queue}-children", { body: boolean, result: boolean });
    const queue = ${isUntyped} ? client.queue("${queue}") : typed;
    const onError = (error) => console.log(String(error));
    // Not awaited, because Bun outlives an unhandled rejection for as long as a top-level await is pending.
    queue.work(async (job) => { ${handler} }, { untilEmpty: true, onError, ...${JSON.stringify(options)} });`;
  const file = `${queue}.mjs`;
  await Bun.write(join(folder.path, file), program);
  const { exitCode, stdout, stderr } = await Bun.$`${runtime} ${file}`.cwd(folder.path).quiet().nothrow();
  return { exitCode, stdout: String(stdout), stderr: String(stderr) };
}

interface Case {
  readonly what: string;
  /** What the second function awaits. */
  readonly second: string;
  readonly error: string;
  readonly body?: unknown;
  readonly options?: object;
  readonly isUntyped?: boolean;
  /** The handler of the one child. */
  readonly child?: () => unknown;
  /** Runs beside the worker. */
  readonly meanwhile?: (job: PicoJob) => Promise<unknown>;
}

const CALL = 'job.call("child", children, true)';
const CALL_EACH = 'job.callEach("child", children, [{ value: true }])';
const UNTIL_ABORTED =
  'job.step("slow", () => new Promise((_, reject) => job.signal.addEventListener("abort", () => reject(job.signal.reason))))';
/** The worker cannot store it. */
const NO_RESULT = () => ({ toJSON: () => JSON.parse("") });

const CASES: readonly Case[] = [
  {
    what: "an invalid signal",
    second: 'job.waitFor("second", Infinity)',
    meanwhile: (job) => job.signal("second", "yes"),
    error: 'invalid signal "second"',
  },
  { what: "a signal without a schema", second: 'job.waitFor("third", Infinity)', error: 'has no signal "third"' },
  { what: "an invalid body of a child", second: 'job.call("child", children, "yes")', error: "invalid body in queue" },
  { what: "an invalid body in a list", second: 'job.callEach("child", children, [{ value: "yes" }])', error: "invalid body of job 0" },
  { what: "invalid headers of a child", second: 'job.call("child", children, true, { headers: { name: 1 } })', error: "header" },
  { what: "an invalid result of a child", second: CALL, child: () => "yes", error: "invalid result in queue" },
  { what: "an invalid result in a list", second: CALL_EACH, child: () => "yes", error: "invalid result of job 0" },
  { what: "a missing result of a child", second: CALL, child: NO_RESULT, error: "has no result of its child" },
  { what: "a missing result in a list", second: CALL_EACH, child: NO_RESULT, error: "has no result of its child" },
  {
    what: "a dead child",
    second: CALL,
    child: () => Promise.reject(new PermanentError("no luck")),
    // A dead child is a result that the handler may catch, so it fails the attempt only once the handler awaits it.
    meanwhile: async (job) => {
      await eventually(async () => (await job.describe()).children?.dead === 1);
      await job.signal("first", true);
    },
    error: "no luck",
  },
  { what: "a call to a missing queue", second: 'job.call("child", client.queue("missing"), 1)', error: "missing" },
  { what: "too many children", second: 'job.callEach("child", children, Array(10_001).fill({ value: true }))', error: "10000" },
  { what: "a step's value that is not JSON", second: 'job.step("count", () => NaN)', error: '"count"' },
  { what: "a step's value that is too large", second: 'job.step("text", () => "x".repeat(2 ** 21))', error: '"text"' },
  { what: "a name that is used twice", second: 'job.step("first", () => 1)', error: '"first"' },
  { what: "an invalid duration", second: 'job.sleep("nap", "soon")', error: '"nap"' },
  { what: "invalid options of a report", second: 'job.report(1, { signal: "stop" })', error: "signal" },
  { what: "a body that is not JSON", second: "job.json()", body: Uint8Array.of(123), isUntyped: true, error: "JSON" },
  { what: "the handler's timeout", second: UNTIL_ABORTED, options: { timeoutMs: 100 }, error: "timed out" },
];

describe.each([
  ["Node", "node"],
  ["Bun", process.execPath],
])("under %s", (_name, runtime) => {
  test.each(CASES)("$what fails only the attempt", async ({ second, error, body, options, isUntyped, child, meanwhile }) => {
    const { queue, children, job } = await newJob(body);
    const stop = new AbortController();
    const workingOnChild = child && children.work(child, { signal: stop.signal, onError: () => {} });
    const working = runWorker(runtime, { queue: queue.name, handler: inTurn(second), options, isUntyped });
    await meanwhile?.(job);
    const ended = await working;
    stop.abort();
    await workingOnChild;
    expect(ended).toMatchObject({ exitCode: 0, stderr: "" });
    const status = await job.describe();
    // The first wait has only been interrupted, unless the error is about its name.
    expect(status.failedStep === "first").toBe(error === '"first"');
    expect(status).toMatchObject({ state: "dead", error: expect.stringContaining(error) });
  });

  test("a lost lease ends only the attempt", async () => {
    const { queue, job } = await newJob();
    await queue.updateSettings({ leaseMs: 1000, attemptsMax: null });
    const working = runWorker(runtime, { queue: queue.name, handler: inTurn(UNTIL_ABORTED) });
    await eventually(async () => (await job.steps()).length > 0);
    await job.cancel();
    expect(await working).toMatchObject({ exitCode: 0, stderr: "" });
  });

  test.each(["before", "after"])("a valid signal replaces an invalid one that came %s the other signal", async (order) => {
    const { queue, job } = await newJob();
    const worker = { queue: queue.name, handler: inTurn('job.waitFor("second", Infinity)') };
    if (order === "after") await job.signal("first", true);
    await job.signal("second", "yes");
    if (order === "before") await job.signal("first", true);
    expect(await runWorker(runtime, worker)).toMatchObject({ exitCode: 0, stderr: "" });
    expect(await job.signal("second", false)).toBe(true);
    await job.retry();
    expect(await runWorker(runtime, worker)).toEqual({ exitCode: 0, stdout: "", stderr: "" });
    expect(await job.result()).toEqual([true, false]);
  });

  test("an error that is left when the handler returns becomes a warning", async () => {
    const { queue, job } = await newJob();
    const handler = 'void (async () => job.report(1, { signal: "stop" }))(); return 1;';
    const ended = await runWorker(runtime, { queue: queue.name, handler });
    expect(ended).toEqual({ exitCode: 0, stdout: expect.stringMatching(/^JobWarning: .*signal/), stderr: "" });
    expect(await job.result()).toBe(1);
  });

  test("the handler's own error still ends the process, also after one of the client", async () => {
    const { queue } = await newJob();
    const handler = `try { await job.report(1, { signal: "stop" }); } catch {} ${inTurn('Promise.reject(new Error("mistake"))')}`;
    expect(await runWorker(runtime, { queue: queue.name, handler })).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("mistake"),
    });
  });
});
