/** What a handler sees of steps that fail. A worker of `Scene.deliver` is stopping, so each delivery makes one attempt of a step. */
import { describe, expect, test } from "bun:test";
import { setTimeout as pause } from "node:timers/promises";
import { PermanentError, PicoClient, RetryLaterError, SnoozeError, StepError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const refuse = () => Promise.reject(new PermanentError("refused"));

/** Returns a step's function that fails the first time. */
function failsOnce(scene, name) {
  let hasFailed = false;
  return () => {
    if (hasFailed) return scene.does(name)();
    hasFailed = true;
    return fail();
  };
}

describe("a catch around a step", () => {
  test("runs only for the stored failure, with the same error in every delivery", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 2 });
    const caught = [];
    const ship = () => Promise.reject(Object.assign(new TypeError("no carrier", { cause: new Error("refused") }), { code: 7, secret: 1 }));
    const handler = async (job) => {
      try {
        await job.step("ship", ship);
      } catch (error) {
        caught.push(error);
        await job.step("refund", scene.does("refund"));
      }
      await job.sleep("rest", DAY_MS);
    };
    expect([await scene.deliver(handler), caught]).toEqual(["ready", []]);
    expect(await scene.deliver(handler)).toBe("delayed");
    await scene.job.retry();
    expect([await scene.deliver(handler), scene.ran, scene.errors]).toEqual(["succeeded", ["refund"], ["no carrier", "no carrier"]]);
    expect(caught).toHaveLength(2);
    for (const error of caught) {
      expect([error instanceof StepError, error.step, error.attempts, error.message]).toEqual([true, "ship", 2, "no carrier"]);
      const { name, code, secret, cause } = error.cause;
      expect([name, code, secret, cause.message]).toEqual(["TypeError", 7, undefined, "refused"]);
      expect(error.stack).toContain(import.meta.file);
    }
  });

  test("gets an inner step's cause, and the outer step is not retried", async () => {
    await using scene = await Scene.withJob();
    let caught = null;
    const handler = (job) => job.step("outer", () => job.step("inner", refuse)).catch((error) => (caught = error));
    expect([await scene.deliver(handler), scene.errors]).toEqual(["succeeded", ["refused"]]);
    expect([caught.step, caught.attempts, caught.cause.name]).toEqual(["outer", 1, "PermanentError"]);
  });

  test("does not run for a snooze of the step, which counts no attempt", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const handler = (job) => job.step("a", () => Promise.reject(new SnoozeError(DAY_MS))).catch(scene.does("catch"));
    expect([await scene.deliver(handler), scene.ran, scene.errors, await scene.records()]).toEqual(["delayed", [], [], []]);
  });

  test("does not run for a timeout, which uses the job's attempt", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const timeoutMs = 123_456;
    const hang = (job) => {
      scene.longTimers.get(timeoutMs)();
      return pause(DAY_MS, null, { signal: job.signal });
    };
    const handler = (job) => job.step("a", () => hang(job)).catch(scene.does("catch"));
    expect([await scene.deliver(handler, { timeoutMs }), scene.ran, await scene.records()]).toEqual(["dead", [], []]);
  });
});

describe("a step's attempts", () => {
  test("follow its own limit, and show in the job inside its function", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const seen = [];
    const note = (place, job) => seen.push(`${place} ${job.attempt} ${job.isLastAttempt}`);
    const handler = (job) => job.step("a", () => note("step", job) && fail(), { attemptsMax: 2 });
    await scene.workToEnd(handler, { onError: (error, job) => note(error.name, job) });
    expect(seen).toEqual(["step 1 false", "Error 1 false", "step 2 true", "Error 2 false", "StepError 1 true"]);
    expect(await scene.job.describe()).toMatchObject({ state: "dead", attempts: 2, failedStep: "a" });
  });

  test("do not show in a catch, nor in work that has outlived its function", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 5 });
    const seen = [];
    const note = (place, job) => seen.push(`${place} ${job.attempt} ${job.isLastAttempt}`);
    const lastBegan = Promise.withResolvers();
    const caught = Promise.withResolvers();
    const ship = async (job) => {
      if (job.attempt === 1) void lastBegan.promise.then(() => note("after the first", job));
      else {
        void caught.promise.then(() => note("after the last", job));
        lastBegan.resolve();
        await pause(1);
      }
      await fail();
    };
    const handler = (job) => job.step("ship", () => ship(job), { attemptsMax: 2 }).catch(() => note("catch", job) && caught.resolve());
    const onError = (_error, job) => lastBegan.promise.then(() => note("onError", job));
    await scene.workToEnd(handler, { onError });
    expect(seen).toEqual(["after the first 1 false", "onError 1 false", "onError 2 false", "catch 1 false", "after the last 1 false"]);
  });

  test.each([
    ["backoffMs", fail, { backoffMs: 40_000 }],
    ["RetryLaterError", () => Promise.reject(new RetryLaterError("busy", 40_000)), {}],
  ])("are spaced by %s, while other branches go on", async (_how, run, options) => {
    await using scene = await Scene.withJob();
    const other = (job) => job.step("b", scene.does("b")).then(() => job.step("c", scene.does("c")));
    expect(await scene.deliver((job) => Promise.all([job.step("a", run, options), other(job)]))).toBe("delayed");
    const { dueAtMs, wait } = await scene.job.describe();
    expect([scene.ran, wait.type, wait.name]).toEqual([["b", "c"], "retry", "a"]);
    expect(dueAtMs - scene.cluster.clock.nowMs()).toBeWithin(20_000, 60_001);
  });

  test("do not repeat the steps inside it", async () => {
    await using scene = await Scene.withJob();
    const last = failsOnce(scene, "outer");
    await scene.workToEnd((job) => job.step("outer", () => job.step("inner", scene.does("inner")).then(last)), {
      onError() {},
    });
    expect([(await scene.job.describe()).outcome, scene.ran]).toEqual(["succeeded", ["inner", "outer"]]);
  });

  test("start again after a redrive, unless the failure was compensated", async () => {
    for (const [compensates, ran] of [
      [false, ["ship"]],
      [true, ["refund"]],
    ]) {
      await using scene = await Scene.withJob({ attemptsMax: 1 });
      const ship = failsOnce(scene, "ship");
      const handler = (job) =>
        job.step("ship", ship).catch(async (error) => {
          if (compensates) await job.step("refund", scene.does("refund"));
          throw error;
        });
      expect(await scene.deliver(handler)).toBe("dead");
      await scene.queue.redrive();
      expect([await scene.deliver(handler), scene.ran]).toEqual([compensates ? "dead" : "succeeded", ran]);
    }
  });
});

describe("a step in its backoff", () => {
  const BACKOFF = { backoffMs: 4000 };

  test.each([
    ["returns", () => {}, "succeeded"],
    ["sleeps", (job) => job.sleep("survey", DAY_MS), "delayed"],
  ])("is not retried once it has lost a race, if the handler then %s", async (_what, after, state) => {
    await using scene = await Scene.withJob();
    const ship = failsOnce(scene, "ship");
    const handler = async (job) => {
      const shipOrder = async () => await job.step("ship", ship, BACKOFF);
      if ((await Promise.race([shipOrder(), job.sleep("deadline", 10_000)])) === undefined) await job.step("refund", scene.does("refund"));
      await after(job);
    };
    expect(await scene.deliver(handler)).toBe("delayed");
    // The job wakes after both the backoff and the deadline.
    await scene.cluster.clock.advance(11_000);
    expect(await scene.deliver(handler)).toBe(state);
    if (state === "delayed") {
      expect(scene.errors.at(-1)).toContain('"ship" may have lost a race, so it does not run again while the job waits for "survey"');
      await scene.job.retry();
      expect(await scene.deliver(handler)).toBe("succeeded");
    }
    expect(scene.ran).toEqual(["refund"]);
  });

  test("is not retried during the compensation of a failed sibling", async () => {
    await using scene = await Scene.withJob();
    const ship = failsOnce(scene, "ship");
    const handler = (job) =>
      Promise.all([job.step("ship", ship, BACKOFF), job.step("reserve", refuse)]).catch(async () => {
        await job.step("refund", async () => {
          await eventually(async () => (await scene.records()).includes("retry ship"));
          await scene.cluster.clock.advance(10_000);
          await job.step("confirm", () => {});
          await pause(600);
          scene.ran.push("refund");
        });
      });
    await scene.workToEnd(handler, { onError() {} });
    expect(scene.ran).toEqual(["refund"]);
  });

  test("is retried after the other branch, if the handler needs both", async () => {
    await using scene = await Scene.withJob();
    const ship = failsOnce(scene, "ship");
    const remind = (job) => job.sleep("soon", 2000).then(() => job.step("remind", scene.does("remind")));
    const handler = (job) => Promise.all([job.step("ship", ship, BACKOFF), remind(job)]);
    await scene.deliver(handler);
    await scene.cluster.clock.advance(11_000);
    // A stopping worker does not wait that long.
    expect([await scene.deliver(handler), scene.ran]).toEqual(["ready", ["remind"]]);
    scene.timerScale = 0.02;
    await scene.workToEnd(handler, { onError: (error) => scene.errors.push(error.message) });
    const warning = expect.stringContaining("runs again only after the handler has been idle for 30000 ms");
    expect([scene.ran, scene.errors]).toEqual([
      ["remind", "ship"],
      ["no luck", warning],
    ]);
  });

  test.each([
    ["it has a signal", { signal: new AbortController().signal }, () => {}],
    ["the handler awaits it again", {}, (shipping) => shipping],
  ])("is retried beside a later wait if %s", async (_why, options, awaitAgain) => {
    await using scene = await Scene.withJob();
    const ship = failsOnce(scene, "ship");
    const handler = async (job) => {
      const shipping = job.step("ship", ship, { ...BACKOFF, ...options });
      await Promise.race([shipping, job.sleep("soon", 2000)]);
      await Promise.all([job.waitFor("delivered", DAY_MS), awaitAgain(shipping)]);
    };
    await scene.deliver(handler);
    await scene.cluster.clock.advance(11_000);
    expect([await scene.deliver(handler), scene.ran, scene.errors]).toEqual(["delayed", ["ship"], ["no luck"]]);
  });

  test("fails permanently when its signal aborts", async () => {
    await using scene = await Scene.withJob();
    const ship = failsOnce(scene, "ship");
    const errors = [];
    const handler = async (job) => {
      const shipping = new AbortController();
      const shipped = job.step("ship", ship, { ...BACKOFF, signal: shipping.signal });
      await Promise.race([shipped, job.sleep("deadline", 10_000)]);
      shipping.abort(new Error("too late"));
      await shipped.catch((error) => errors.push([error.name, error.message]));
      await job.sleep("survey", DAY_MS);
    };
    await scene.deliver(handler);
    await scene.cluster.clock.advance(11_000);
    expect([await scene.deliver(handler), scene.ran, scene.errors]).toEqual(["delayed", [], ["no luck"]]);
    expect([errors, await scene.records()]).toEqual([[["StepError", "too late"]], expect.arrayContaining(["failed ship"])]);
  });
});

test("a running step that obeys its signal is no news for onError, and later steps still run", async () => {
  await using scene = await Scene.withJob();
  const handler = async (job) => {
    const writing = new AbortController();
    const { signal } = writing;
    const write = () => scene.job.signal("stop").then(() => pause(DAY_MS, null, { signal }));
    await Promise.race([job.step("write", write, { signal }), job.waitFor("stop", DAY_MS)]);
    writing.abort();
    for (const name of ["save", "notify"]) await job.step(name, scene.does(name));
  };
  expect([await scene.deliver(handler), scene.ran, scene.errors]).toEqual(["succeeded", ["save", "notify"], []]);
});

test("a step that had lost its race when its attempt was cut off does not start again", async () => {
  await using scene = await Scene.withJob({ leaseMs: 1000 });
  const handle = async (job, ship) => {
    await Promise.race([job.step("ship", ship), job.waitFor("cancel", DAY_MS)]);
    await job.step("refund", scene.does("refund"));
  };
  await scene.job.signal("cancel");
  expect(await scene.deliver((job) => handle(job, () => new Promise(() => {})).then(fail))).toBe("ready");
  expect([await scene.deliver((job) => handle(job, scene.does("ship"))), scene.ran]).toEqual(["succeeded", ["refund"]]);
});

describe("a step that nothing awaits", () => {
  test("is retried before the job succeeds", async () => {
    await using scene = await Scene.withJob();
    const notify = failsOnce(scene, "notify");
    const handler = (job) => void job.step("notify", notify);
    expect([await scene.deliver(handler), await scene.deliver(handler), scene.ran]).toEqual(["ready", "succeeded", ["notify"]]);
  });

  test("kills the job if it fails permanently", async () => {
    await using scene = await Scene.withJob();
    expect(await scene.deliver((job) => void job.step("notify", refuse))).toBe("dead");
    expect(await scene.job.describe()).toMatchObject({ failedStep: "notify", error: expect.stringContaining("refused") });
  });

  test("in a forgotten async function causes a warning if its retry is dropped", async () => {
    await using scene = await Scene.withJob({ backoffMs: 30_000 });
    const handler = async (job) => {
      void (async () => await job.step("notify", fail))();
      await job.step("ship", () => eventually(async () => (await scene.records()).includes("retry notify")));
    };
    expect(await scene.deliver(handler)).toBe("succeeded");
    expect(scene.errors).toEqual(["no luck", expect.stringContaining('before the retry of its failed step "notify"')]);
  });
});

test("a tracer gets the error of a step that waits for its retry, and a snooze for a sleep", async () => {
  await using scene = await Scene.withJob();
  const ends = [];
  const attempt = (_attempt, run) => run().catch((error) => ends.push(`${error.name}: ${error.message.slice(0, 7)}`));
  scene.queue = new PicoClient({ url: scene.node.url, tracing: { attempt } }).queue("jobs");
  const ship = failsOnce(scene, "ship");
  const handler = (job) => job.step("ship", ship).then(() => job.sleep("rest", DAY_MS));
  await scene.deliver(handler);
  await scene.deliver(handler);
  expect([ends, scene.errors]).toEqual([["Error: no luck", "SnoozeError: the job"], ["no luck"]]);
});

test("a tracer can read the errors of steps that a retry or a catch has dealt with", async () => {
  await using scene = await Scene.withJob();
  const traced = [];
  const attempt = ({ stepErrors }, run) => run().finally(() => traced.push(...stepErrors().map(({ message }) => message)));
  scene.queue = new PicoClient({ url: scene.node.url, tracing: { attempt } }).queue("jobs");
  const ship = failsOnce(scene, "ship");
  await scene.workToEnd((job) => job.step("ship", ship).then(() => job.step("mail", refuse).catch(() => {})), { onError() {} });
  expect(traced).toEqual(["no luck", "refused"]);
});
