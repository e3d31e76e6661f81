/** What becomes of a handler that its worker leaves behind, and of the things that it holds. */
import { describe, expect, test } from "bun:test";
import { LeftHandlers } from "../../../src/client/queue/core/left-handlers.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

describe("defer", () => {
  test.each([
    ["returns", () => {}, "succeeded"],
    ["throws", fail, "ready"],
    ["sleeps", (job) => job.sleep("rest", DAY_MS), "delayed"],
    ["waits for a retry", (job) => job.step("a", fail, { backoffMs: 30_000 }), "delayed"],
    ["makes a mistake", (job) => job.step("", fail), "dead"],
  ])("runs its functions, latest first and before the outcome, if the handler %s", async (_what, use, state) => {
    await using scene = await Scene.withJob();
    const handler = (job) => {
      job.defer(async () => scene.ran.push((await scene.job.describe()).state));
      job.defer(scene.does("second"));
      return use(job);
    };
    expect([await scene.deliver(handler), scene.ran]).toEqual([state, ["second", "leased"]]);
  });

  test("waits for a step that still runs, because that may use what it releases", async () => {
    await using scene = await Scene.withJob();
    const handler = async (job) => {
      job.defer(scene.does("released"));
      const started = Promise.withResolvers();
      const slow = () => {
        started.resolve();
        return Bun.sleep(50).then(scene.does("slow"));
      };
      await Promise.all([job.step("slow", slow), started.promise.then(() => job.step("", fail))]);
    };
    expect([await scene.deliver(handler), scene.ran, await scene.records()]).toEqual(["dead", ["slow", "released"], ["step slow"]]);
  });

  test("reports a function that fails, and runs the others", async () => {
    await using scene = await Scene.withJob();
    const handler = (job) => {
      job.defer(scene.does("first"));
      job.defer(fail);
    };
    expect([await scene.deliver(handler), scene.ran]).toEqual(["succeeded", ["first"]]);
    expect(scene.errors).toEqual(["a function passed to defer has failed: no luck"]);
  });

  test("runs at once after the delivery has ended, and refuses what is not a function", async () => {
    await using scene = await Scene.withJob();
    let ended = null;
    await scene.deliver((job) => {
      ended = job;
    });
    ended.defer(scene.does("late"));
    expect(scene.ran).toEqual(["late"]);
    expect(() => ended.defer(Promise.resolve())).toThrow("pass a function");
  });
});

test("handlers that were left behind are collected, while their worker runs", async () => {
  await using scene = await Scene.withJob();
  const count = 100;
  await Promise.all(Array.from({ length: count - 1 }, (_, index) => scene.queue.send("order", { id: `order ${index}` })));
  const references = [];
  const handler = async (job) => {
    const held = { job };
    references.push(new WeakRef(held));
    await Promise.all([job.sleep("rest", DAY_MS), job.step("a", fail, { backoffMs: 30_000 })]);
    return held;
  };
  const stop = new AbortController();
  const working = scene.queue.work(handler, { concurrency: 20, sleepAfterMs: 0, signal: stop.signal, onError() {} });
  await eventually(async () => (await scene.queue.describe()).delayed === count);
  // A conservative collector may find a few in stale registers.
  await eventually(() => {
    Bun.gc(true);
    return references.filter((reference) => reference.deref() !== undefined).length <= 5;
  });
  stop.abort();
  await working;
  expect(references).toHaveLength(count);
});

describe("the warning of a pool that gives up at once", () => {
  const timeOut = () => Promise.reject(new Error("timeout exceeded when trying to connect"));
  const sleep = (job) => job.sleep("rest", DAY_MS);
  const query = (job) => job.step("query", timeOut, { backoffMs: 30_000 });
  const goOn = (job) => job.step("a", () => {}).then(timeOut);

  /** One worker runs a job for each handler, in order. Returns its warnings. */
  async function warningsAfter(handlers) {
    await using scene = await Scene.withJob({ backoffMs: 30_000 });
    await Promise.all(handlers.slice(1).map(() => scene.queue.send("order")));
    const remaining = [...handlers];
    const stop = new AbortController();
    const handler = (job) => {
      if (remaining.length === 1) stop.abort();
      return remaining.shift()(job);
    };
    const onError = (error) => error.name === "JobWarning" && scene.errors.push(error.message);
    await scene.queue.work(handler, { concurrency: 1, sleepAfterMs: 0, signal: stop.signal, onError });
    return scene.errors;
  }

  test.each([
    ["outside steps", timeOut],
    ['in the step "query"', query],
  ])("comes once if jobs fail %s again and again", async (where, use) => {
    const warning = new RegExp(`${where}.*finally blocks have not run.*job\\.defer`);
    expect(await warningsAfter([sleep, use, use, use, use, use])).toEqual([expect.stringMatching(warning)]);
  });

  test.each([
    ["no handler was left", [timeOut, timeOut, timeOut, timeOut]],
    ["the errors have another cause", [sleep, fail, fail, fail, fail]],
    ["other jobs succeed", [sleep, timeOut, timeOut, () => {}, timeOut, timeOut]],
    ["other jobs go to sleep", [sleep, timeOut, timeOut, sleep, timeOut, timeOut]],
    ["steps succeed", [sleep, goOn, goOn, goOn, goOn]],
    ["one job retries its step", [sleep, (job) => job.step("query", timeOut, { backoffMs: 0, attemptsMax: 5 }), () => {}]],
  ])("does not come if %s", async (_why, handlers) => {
    expect(await warningsAfter(handlers)).toEqual([]);
  });
});

describe("the warning of blocked handlers", () => {
  function setUp() {
    const warnings = [];
    let nowMs = 0;
    let due = null;
    const client = {};
    const clock = {
      monotonicMs: () => nowMs,
      schedule: (_delayMs, run) => {
        due = run;
        return { cancel() {} };
      },
    };
    const passSeconds = (seconds) => {
      for (let second = 0; second < seconds; second++) {
        nowMs += 1000;
        const run = due;
        due = null;
        run?.();
      }
    };
    return {
      warnings,
      passSeconds,
      handlers: new LeftHandlers(clock, client),
      otherWorker: new LeftHandlers(clock, client),
      delivery: { job: { queue: "jobs" }, warn: (text) => warnings.push(text) },
    };
  }

  const PLACES = [
    ["outside steps", null],
    ['in the step "load"', "load"],
  ];
  const warningOf = (symptom) => expect.stringMatching(new RegExp(`${symptom}.*finally blocks have not run.*job\\.defer`));

  test.each(PLACES)("comes once, within ten seconds, for a handler that is blocked %s, however others get through", (where, step) => {
    const { warnings, passSeconds, handlers, delivery } = setUp();
    const endQueuing = handlers.enter(delivery, step);
    passSeconds(3);
    endQueuing(null);
    handlers.noteLeft();
    handlers.enter(delivery, step);
    handlers.enter(delivery, step);
    for (let second = 0; second < 9; second++) {
      passSeconds(1);
      handlers.enter(delivery, step)(null);
    }
    expect(warnings).toEqual([warningOf(`has spent 8 s ${where}`)]);
    passSeconds(60);
    expect(warnings).toHaveLength(1);
  });

  test.each(PLACES)("comes if a pool gives up %s, even in another worker of the client", (where, step) => {
    const { warnings, passSeconds, handlers, otherWorker, delivery } = setUp();
    otherWorker.noteLeft();
    const endStay = handlers.enter(delivery, step);
    passSeconds(2);
    endStay({ reason: new Error("no luck") });
    expect(warnings).toEqual([warningOf(`has failed after 2 s ${where}`)]);
  });

  test("still comes for the code between steps after one for a slow step", () => {
    const { warnings, passSeconds, handlers, delivery } = setUp();
    handlers.noteLeft();
    for (const step of ["render", null]) {
      handlers.enter(delivery, step);
      passSeconds(9);
    }
    expect(warnings).toEqual([warningOf('"render"; ignore this if that work is just slow'), warningOf("outside steps")]);
  });

  test.each([
    ["no handler was left", { isLeft: false, seconds: 60, hasFailed: true }],
    ["a step succeeds within a few seconds", { isLeft: true, seconds: 7, hasFailed: false }],
    ["a step fails at once", { isLeft: true, seconds: 0, hasFailed: true }],
  ])("does not come if %s", (_why, { isLeft, seconds, hasFailed }) => {
    const { warnings, passSeconds, handlers, delivery } = setUp();
    if (isLeft) handlers.noteLeft();
    const endStay = handlers.enter(delivery, "render");
    passSeconds(seconds);
    endStay(hasFailed ? { reason: new Error("no luck") } : null);
    expect(warnings).toEqual([]);
  });
});
