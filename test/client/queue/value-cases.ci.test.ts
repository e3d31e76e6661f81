/**
 * Runs the cases of `value-cases.json` through a plain job, a step and a call. `test_value_cases.py` does the same in Python, so both
 * clients store the same records. `typescript` and `python` are expressions, and a case lacks one if that language has no such value.
 *
 * - A value has the JSON that is `stored`, or the `problem` for which it is refused. `restores` says what the part at the path `at` is when
 *   it is read. Bytes are restored everywhere, and errors only in a step's value. `stored` leaves out the marks of an error.
 * - An error has the number of `attempts` that it uses out of two, and a part of the dead letter's `text`.
 * - A duration has the milliseconds that it becomes as a `delay` or a backoff, as a sleep or a `wait`, and as the delay of a `retry`. With
 *   null, it is refused.
 */
import { describe, expect, test } from "bun:test";
import { JobError, PermanentError, RetryLaterError, StepError } from "../../../src/client/index.ts";
import { useSharedNode } from "./typed/shared-node.ts";
import CASES from "./value-cases.json";

const CLASSES = { JobError, PermanentError, RetryLaterError, StepError };
const { client } = useSharedNode();

const evaluate = (source) => new Function(...Object.keys(CLASSES), `return ${source}`)(...Object.values(CLASSES));
const casesOf = (cases) => cases.filter((row) => "typescript" in row).map((row) => [row.name, row]);
const throwing = (source) => () => Promise.reject(evaluate(source));

async function createQueue() {
  const queue = client().queue(crypto.randomUUID());
  await queue.create({ attemptsMax: 2, backoffMs: 0, leaseMs: 600_000 });
  return queue;
}

/** Runs a new job until it has ended, or sleeps for long. */
async function run(handler, options = { untilEmpty: true }) {
  const queue = await createQueue();
  const job = queue.job(await queue.send(null, { output: true }));
  await queue.work(handler, { onError() {}, ...options });
  return job;
}

/** Runs a new job for one delivery. */
function runOnce(handler) {
  const stop = new AbortController();
  const once = (job) => {
    stop.abort();
    return handler(job);
  };
  return run(once, { signal: stop.signal, sleepAfterMs: 0 });
}

/** Runs a parent, which gets the queue of its children. */
async function runParent(handler, childHandler) {
  const children = await createQueue();
  const stop = new AbortController();
  const working = children.work(childHandler, { signal: stop.signal, onError() {} });
  const parent = await run((job) => handler(job, children)).finally(() => stop.abort());
  await working;
  return parent;
}

/** Returns a copy of the stored value, with the part that is restored replaced. */
function withPart({ stored, at = [] }, replace) {
  const root = { value: structuredClone(stored) };
  const path = ["value", ...at];
  const holder = path.slice(0, -1).reduce((part, name) => part[name], root);
  holder[path.at(-1)] = replace(holder[path.at(-1)]);
  return root.value;
}

const markInResult = (error) => (error.name === "JobError" ? error : { ...error, picoError: true });
const markInStep = (error) => ({ ...error, picoError: true, ...(error.name === "PermanentError" && { permanent: true }) });
const asResult = (row) => (row.restores === "error" ? withPart(row, markInResult) : row.stored);
const asRead = (row) => (row.restores === "bytes" ? withPart(row, ({ data }) => Buffer.from(data)) : asResult(row));

function expectRestoredError(value, { stored, at = [] }) {
  const error = at.reduce((part, name) => part[name], value);
  const { cause, ...members } = at.reduce((part, name) => part[name], stored);
  expect(error).toBeInstanceOf(CLASSES[members.name] ?? Error);
  for (const [name, member] of Object.entries(members)) expect(error[name]).toEqual(member);
  expect(error.cause?.message).toBe(cause?.message);
}

describe.each(casesOf(CASES.values.filter((row) => "stored" in row)))("%s", (_, row) => {
  test("is a job's report and result", async () => {
    const job = await run(async (job) => {
      await job.report(evaluate(row.typescript));
      return evaluate(row.typescript);
    });
    const reports = [];
    expect(await job.result({ onProgress: (report) => reports.push(report) })).toEqual(asRead(row));
    expect(reports).toEqual([asRead(row)]);
    expect(await job.result({ parse: JSON.parse })).toEqual(asResult(row));
  });

  test("is a step's value, in the first delivery and in a replay", async () => {
    const values = [];
    const job = await run(async (job) => {
      values.push(await job.step("make", () => evaluate(row.typescript)));
      throw new Error("replay it");
    });
    expect(values).toHaveLength(2);
    for (const value of values) {
      if (row.restores === "error") expectRestoredError(value, row);
      else expect(value).toEqual(row.typescript === "undefined" ? undefined : asRead(row));
    }
    const [{ value = null }] = await job.steps();
    expect(value).toEqual(row.restores === "error" ? withPart(row, markInStep) : row.stored);
  });

  test("is a call's result, after it has been a step's value in the child", async () => {
    const results = [];
    await runParent(
      async (job, children) => results.push(await job.call("child", children, null)),
      (child) => child.step("make", () => evaluate(row.typescript)),
    );
    expect(results).toEqual([asRead(row)]);
  });
});

test.each(casesOf(CASES.values.filter((row) => row.restores === "error")))("%s is hidden in an output stream", async (_, row) => {
  const make = () => evaluate(row.typescript);
  const job = await runParent(async (job, children) => {
    const [passedOn, stepped] = [await job.call("child", children, null), await job.step("make", make)];
    await job.step("report", () => job.report(make()));
    await job.report({ passedOn, stepped });
    return [make(), passedOn, stepped];
  }, make);
  const output = client().stream(await job.outputStream());
  const shown = (await Array.fromAsync(output.records(), (record) => record.text())).join();
  expect(shown.match(/the job has failed/g)).toHaveLength(6);
  expect(shown).not.toMatch(/no route|secret/);
});

test.each(casesOf(CASES.values.filter((row) => "problem" in row)))("%s is refused by a job, a step and a call", async (_, row) => {
  const make = () => evaluate(row.typescript);
  await expect((await run(make)).result()).rejects.toThrow(row.problem);
  for (const job of [await run((job) => job.step("make", make)), await runParent((job, queue) => job.call("child", queue, null), make)]) {
    expect(await job.describe()).toMatchObject({ state: "dead", attempts: 1, error: expect.stringContaining(row.problem) });
  }
});

describe.each(casesOf(CASES.errors))("throwing %s", (_, { typescript, attempts, text }) => {
  test.each([
    ["a job", (fail) => run(fail)],
    ["a step", (fail) => run((job) => job.step("fail", fail))],
    ["a child", (fail) => runParent((job, children) => job.call("child", children, null), fail)],
  ])(`ends %s after ${attempts} of 2 attempts`, async (_, runWith) => {
    let count = 0;
    const job = await runWith(() => {
      count += 1;
      return throwing(typescript)();
    });
    expect(await job.describe()).toMatchObject({ state: "dead", error: expect.stringContaining(text) });
    expect(count).toBe(attempts);
  });
});

describe.each(CASES.durations.map((row) => [row.ms, row]))("a duration of %s ms", (_, { ms: text, delay, wait, retry }) => {
  const ms = Number(text);
  const fail = throwing("new Error('no route')");
  const isDead = async (job) => (await job.describe()).state === "dead";

  test("is the delay of a send and of a call, and a step's backoff, or none of them", async () => {
    const queue = await createQueue();
    const [sent] = await Promise.allSettled([queue.send(null, { delayMs: ms })]);
    const parent = await runOnce((job) => job.call("child", queue, null, { delayMs: ms }));
    const stepping = await runOnce((job) => job.step("fail", fail, { backoffMs: ms }));
    expect([sent.status === "rejected", await isDead(parent), await isDead(stepping)]).toEqual(Array(3).fill(delay === null));
    expect((await stepping.steps())[0]?.value.backoffMs ?? null).toBe(delay);
  });

  test.each(["sleep", "waitFor"])("is the length of %s", async (method) => {
    const job = await runOnce((job) => job[method]("pause", ms).then(fail));
    expect((await job.steps())[0]?.ms ?? null).toBe(wait);
  });

  // NaN leaves the delay to the queue's backoff, which is 0 here.
  test("is the delay of a step's retry", async () => {
    const job = await runOnce((job) => job.step("fail", throwing(`new RetryLaterError("busy", ${ms})`)));
    expect((await job.steps())[0].ms).toBe(retry ?? 0);
  });
});

describe("stored failures", () => {
  const failStep = (job, name) => job.step(name, throwing(`new PermanentError("${name} has failed")`));

  test("a parent gets the result of a child that returns Promise.allSettled of its steps", async () => {
    const parent = await runParent(
      (job, children) => job.call("child", children, null),
      (child) => Promise.allSettled([child.step("pay", () => 7), failStep(child, "ship")]),
    );
    const cause = { name: "PermanentError", message: "ship has failed" };
    expect(await parent.result()).toEqual([
      { status: "fulfilled", value: 7 },
      { status: "rejected", reason: { name: "StepError", message: "ship has failed", step: "ship", attempts: 1, cause, picoError: true } },
    ]);
  });

  test.each([
    ["the handler", (_, anyOf) => anyOf()],
    ["a step", (job, anyOf) => job.step("ship", anyOf)],
  ])("Promise.any of failed steps in %s is not retried", async (_, around) => {
    let count = 0;
    const job = await run((job) =>
      around(job, () => {
        count += 1;
        return Promise.any([failStep(job, "air"), failStep(job, "sea")]);
      }),
    );
    expect(await job.describe()).toMatchObject({ state: "dead", error: expect.stringContaining("air has failed; sea has failed") });
    expect(count).toBe(1);
  });

  test("a permanent error from a step's value is still permanent", async () => {
    const job = await run(async (job) => {
      const [{ reason }] = await job.step("try", () => Promise.allSettled([throwing("new PermanentError('no route')")()]));
      throw reason;
    });
    expect(await job.describe()).toMatchObject({ state: "dead", attempts: 1 });
  });

  test("a step passes on a group of failures, so a redrive runs the inner steps again", async () => {
    const queue = await createQueue();
    const job = queue.job(await queue.send(null, { output: true }));
    const shipBy = (step) => (job) => job.step("ship", () => Promise.any(["air", "sea"].map((name) => step(job, name))));
    await queue.work(shipBy(failStep), { untilEmpty: true, onError() {} });
    expect(["air", "sea"]).toContain((await job.describe()).failedStep);
    await job.redrive();
    await queue.work(
      shipBy((job, name) => job.step(name, () => "shipped")),
      { untilEmpty: true },
    );
    expect(await job.result()).toBe("shipped");
  });

  test("the dead letter of a group names the step that has failed last", async () => {
    const job = await run(async (job) => {
      const errors = [await failStep(job, "air").catch((error) => error), await failStep(job, "sea").catch((error) => error)];
      throw new AggregateError(errors);
    });
    expect((await job.describe()).failedStep).toBe("sea");
  });

  test("Promise.any of dead children is not retried, and its dead letter names a call", async () => {
    const anyOf = (job, children) => Promise.any(["air", "sea"].map((name) => job.call(name, children, null)));
    const parent = await runParent(anyOf, throwing("new PermanentError('no route')"));
    expect(await parent.describe()).toMatchObject({ state: "dead", attempts: 1, failedStep: "air" });
  });

  test("a group of permanent errors for a whole batch is an ordinary failure", async () => {
    const queue = await createQueue();
    await Promise.all([queue.send(1), queue.send(2)]);
    const fail = throwing("new AggregateError([new PermanentError('a'), new PermanentError('b')])");
    const handler = ([first]) => (first.attempt === 1 ? fail() : undefined);
    await queue.workBatch(handler, { size: 2, untilEmpty: true, onError() {} });
    expect((await queue.describe()).dead).toBe(0);
  });
});

test("the bytes within a step's value can be passed on to a child", async () => {
  const parent = await runParent(
    async (job, children) => job.call("child", children, await job.step("load", () => ({ file: Buffer.from([255]) }))),
    (child) => child.json().file.data,
  );
  expect(await parent.result()).toEqual([255]);
});

test("a call takes the options of a send with output", async () => {
  const options = { key: "ada", id: "a", unique: "u", attemptsMax: 3, priority: 0, deliverAt: 0.5, headers: [], output: true };
  const parent = await runParent(
    (job, children) => job.call("child", children, null, options),
    (child) => child.id,
  );
  expect(await parent.result()).toBe("a");
});
