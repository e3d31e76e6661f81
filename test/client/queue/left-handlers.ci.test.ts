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

describe("the warning of blocked handlers", () => {
  function setUp() {
    const warnings = [];
    let nowMs = 0;
    let due = null;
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
      handlers: new LeftHandlers(clock),
      delivery: { job: { queue: "jobs" }, warn: (text) => warnings.push(text) },
    };
  }

  test.each([
    ["outside steps", (handlers, delivery) => handlers.enterGap(delivery, 0)],
    ['in the step "load"', (handlers, delivery) => handlers.enterStep(delivery, "load")],
  ])("comes once, within ten seconds, for a handler that is blocked %s", (where, enter) => {
    const { warnings, passSeconds, handlers, delivery } = setUp();
    enter(handlers, delivery)();
    handlers.noteLeft();
    enter(handlers, delivery);
    enter(handlers, delivery);
    passSeconds(9);
    expect(warnings).toEqual([expect.stringMatching(new RegExp(`${where}.*finally blocks have not run.*job\\.defer`))]);
    passSeconds(60);
    expect(warnings).toHaveLength(1);
  });

  test.each([
    ["no handler was left", { isLeft: false }],
    ["the step runs for the first time", { earlierSeconds: null }],
    ["the step has been slow before", { earlierSeconds: 3 }],
    ["other jobs get through the step", { hasOthers: true }],
  ])("does not come for a slow step if %s", (_why, { isLeft = true, earlierSeconds = 0, hasOthers = false }) => {
    const { warnings, passSeconds, handlers, delivery } = setUp();
    if (earlierSeconds !== null) {
      const leave = handlers.enterStep(delivery, "render");
      passSeconds(earlierSeconds);
      leave();
    }
    if (isLeft) handlers.noteLeft();
    handlers.enterStep(delivery, "render");
    for (let round = 0; round < 10; round++) {
      passSeconds(5);
      if (hasOthers) handlers.enterStep(delivery, "render")();
    }
    expect(warnings).toEqual([]);
  });
});
