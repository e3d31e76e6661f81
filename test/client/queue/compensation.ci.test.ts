/** No order is both shipped and refunded, however a handler combines its steps. */
import { describe, expect, test } from "bun:test";
import { setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { defineQueue, PermanentError, RetryLaterError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const refuse = () => Promise.reject(new PermanentError("refused"));
const QUIETLY = { onError() {} };

function hasRecord(scene, record) {
  return eventually(async () => (await scene.records()).includes(record));
}

/** Starts `ship`, whose first attempt fails only after `reserve` has failed permanently. Its retry is due at once, and would succeed. */
function startOrder(scene, job) {
  const ship = () => (job.attempt === 1 ? hasRecord(scene, "failed reserve").then(fail) : scene.does("ship")());
  return [job.step("reserve", refuse), job.step("ship", ship)];
}

async function refund(scene, job) {
  await job.step("refund", () => hasRecord(scene, "retry ship").then(scene.does("refund")));
}

describe("a step that the handler would have awaited next", () => {
  test("is dropped after the compensation of a failure", async () => {
    await using scene = await Scene.withJob();
    const handler = async (job) => {
      const [reserving, shipping] = startOrder(scene, job);
      try {
        await reserving;
        await shipping;
      } catch {
        await refund(scene, job);
      }
    };
    await scene.workToEnd(handler, { onError: (error) => scene.errors.push(error.message) });
    expect([scene.ran, scene.errors.at(-1)]).toEqual([["refund"], expect.stringContaining('the retry of its failed step "ship"')]);
  });

  test.each([
    ["first", "second"],
    ["second", "first"],
  ])("does not kill a compensated job if the %s step fails before the %s", async (earlier) => {
    await using scene = await Scene.withJob();
    const handler = async (job) => {
      const start = (name) => job.step(name, name === earlier ? refuse : () => hasRecord(scene, `failed ${earlier}`).then(refuse));
      const [first, second] = [start("first"), start("second")];
      try {
        await first;
        await second;
      } catch {
        await job.step("refund", () => hasRecord(scene, "failed second"));
      }
    };
    expect(await scene.deliver(handler)).toBe("succeeded");
  });
});

test("a step is not retried during slow work between a sibling's failure and the refund", async () => {
  await using scene = await Scene.withJob();
  const compensate = async (job) => {
    await hasRecord(scene, "retry ship");
    await pause(2500);
    await refund(scene, job);
  };
  await scene.workToEnd((job) => Promise.all(startOrder(scene, job)).catch(() => compensate(job)), QUIETLY);
  expect(scene.ran).toEqual(["refund"]);
});

describe("a step that was overtaken before a stored refund", () => {
  test("is not retried during slow work outside steps", async () => {
    await using scene = await Scene.withJob();
    const handler = (job) => Promise.all(startOrder(scene, job)).catch(() => refund(scene, job).then(() => pause(2000)));
    await scene.workToEnd(handler, QUIETLY);
    expect(scene.ran).toEqual(["refund"]);
  });

  test("is not retried during a wait that had begun earlier", async () => {
    await using scene = await Scene.withJob();
    const handler = async (job) => {
      const closing = job.waitFor("close", DAY_MS);
      await Promise.all(startOrder(scene, job)).catch(() => refund(scene, job));
      await closing;
    };
    const working = scene.workToEnd(handler, QUIETLY);
    await eventually(async () => (await scene.job.describe()).state === "delayed");
    await scene.job.signal("close");
    await working;
    expect(scene.ran).toEqual(["refund"]);
  });

  test("does not start in a replay that is slow to reach the failure", async () => {
    await using scene = await Scene.withJob({ leaseMs: 1000 });
    const handle = async (job, ship, pauseMs) => {
      const reserving = pause(pauseMs).then(() => job.step("reserve", refuse));
      await Promise.all([reserving, job.step("ship", ship)]).catch(() => job.step("refund", scene.does("refund")));
    };
    const hang = () => new Promise(() => {});
    const failAfterRefund = (job) => handle(job, hang, 0).then(() => job.step("", fail));
    expect(await scene.deliver(failAfterRefund)).toBe("dead");
    await scene.queue.redrive();
    expect([await scene.deliver((job) => handle(job, scene.does("ship"), 300)), scene.ran]).toEqual(["succeeded", ["refund"]]);
  });
});

describe("a redrive", () => {
  test("keeps a failure that the last delivery has not reached, because an earlier one may have refunded the order", async () => {
    await using scene = await Scene.withJob();
    const handle = async (job, { load, ship }) => {
      await job.step("charge", () => {});
      await load();
      // The refund has its effect, but its value cannot be stored.
      await job.step("ship", ship).catch(() => job.step("refund", scene.does("refund", Number.NaN)));
    };
    for (const parts of [{ load() {}, ship: refuse }, { load: refuse }, { load() {}, ship: scene.does("ship") }]) {
      await scene.deliver((job) => handle(job, parts));
      await scene.queue.redrive();
    }
    expect(scene.ran).toEqual(["refund", "refund"]);
  });

  test("runs a failed step again if the handler has cleaned up before it threw, while a sibling was running", async () => {
    await using scene = await Scene.withJob();
    const cleanedUp = Promise.withResolvers();
    const pack = () => cleanedUp.promise.then(() => pause(1));
    const handle = (job, ship) =>
      Promise.all([job.step("ship", ship), job.step("pack", pack)]).finally(() => pause(20).then(cleanedUp.resolve));
    expect(await scene.deliver((job) => handle(job, refuse))).toBe("dead");
    await scene.queue.redrive();
    expect([await scene.deliver((job) => handle(job, scene.does("ship"))), scene.ran]).toEqual(["succeeded", ["ship"]]);
  });
});

test("the backoff of an inner step does not cut the outer step's function off", async () => {
  await using scene = await Scene.withJob({ backoffMs: 800 });
  const transaction = async (job) => {
    scene.ran.push("begin");
    await job.step("notify", () => job.attempt > 1 || fail());
    scene.ran.push("commit");
  };
  const handler = (job) => job.step("order", () => transaction(job));
  const delivering = scene.deliver(handler, { sleepAfterMs: 0 });
  await hasRecord(scene, "retry notify");
  // This gives the job time to go to sleep.
  await pause(300);
  scene.pausedMs += 2000;
  expect([await delivering, scene.ran]).toEqual(["succeeded", ["begin", "commit"]]);
});

test.each([
  ["the body of a call", (job, children) => job.call("ship", children, "wrong"), "invalid body"],
  ["a body of callEach", (job, children) => job.callEach("ship", children, [{ value: "wrong" }]), "invalid body"],
  ["the result of a call", (job, children) => job.call("ship", children, 1), "invalid result"],
  ["a result of callEach", (job, children) => job.callEach("ship", children, [{ value: 1 }]), "invalid result"],
  ["the name of a signal", (job) => job.waitFor("aproval", DAY_MS), "has no signal"],
])("a catch does not run if %s fails its schema", async (_what, use, text) => {
  await using scene = await Scene.withJob({ attemptsMax: 1 });
  const children = defineQueue(scene.client, "shipping", { body: z.number(), result: z.number() });
  await children.create();
  const parents = defineQueue(scene.client, "jobs", { body: z.string() });
  const job = parents.job(await parents.send("typed"));
  await scene.job.cancel();
  const handler = async (parent) => {
    try {
      await use(parent, children);
    } catch {
      scene.ran.push("catch");
    }
  };
  const stop = new AbortController();
  const options = { ...QUIETLY, signal: stop.signal };
  const working = Promise.all([parents.work(handler, options), children.work(() => "wrong", options)]);
  await eventually(async () => ["dead", "done"].includes((await job.describe()).state)).finally(() => stop.abort());
  await working;
  expect([scene.ran, (await job.describe()).error]).toEqual([[], expect.stringContaining(text)]);
});

test("a step that is still needed after a sibling's failure waits for the long inactivity only once", async () => {
  await using scene = await Scene.withJob();
  scene.timerScale = 0.02;
  const mail = async (job) => {
    if (job.attempt === 1) await hasRecord(scene, "step flag");
    // The fourth attempt is in a later delivery.
    if (job.attempt < 4) throw new RetryLaterError("busy", job.attempt === 3 ? 10_000 : 0);
  };
  const handler = (job) =>
    Promise.all([job.step("mail ann", refuse).catch(() => job.step("flag", () => {})), job.step("mail bob", () => mail(job))]);
  const working = scene.workToEnd(handler, { onError: (error) => scene.errors.push(error.message) });
  await eventually(async () => (await scene.job.describe()).state === "delayed");
  await scene.job.retry();
  await working;
  expect((await scene.job.describe()).outcome).toBe("succeeded");
  expect(scene.errors.filter((text) => text.includes("idle for 30000 ms"))).toHaveLength(1);
});

test("a step that nothing awaits is retried although a wait has ended and the handler has gone on", async () => {
  await using scene = await Scene.withJob();
  const handler = async (job) => {
    job.step("receipt", () => (job.attempt === 1 ? hasRecord(scene, "elapsed approval").then(fail) : scene.does("receipt")()));
    await job.waitFor("approval", 0);
    await job.step("ship", () => hasRecord(scene, "retry receipt"));
  };
  await scene.workToEnd(handler, QUIETLY);
  expect([(await scene.job.describe()).outcome, scene.ran]).toEqual(["succeeded", ["receipt"]]);
});
