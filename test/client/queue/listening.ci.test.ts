/** During the pause before its sleep, a job listens for signals and children. The pauses here are so long that none ends by itself. */
import { expect, test } from "bun:test";
import { SnoozeError } from "../../../src/client/index.ts";
import { StepListener } from "../../../src/client/queue/steps/records/step-listener.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene, jobsOf } from "./call-scene.ts";
import { DAY_MS } from "./step-scene.ts";

const ENDLESS_PAUSE_MS = 600_000;
const isListen = (url, body) => url.endsWith("/steps") && body.includes('"waitMs"');

/** Starts workers for both queues. */
function work(
  scene,
  handler,
  { sleepAfterMs = ENDLESS_PAUSE_MS, runChild = (child) => child.json(), answerListen = (send) => send() } = {},
) {
  const stop = new AbortController();
  const run = { deliveryCount: 0, listens: [], stop };
  scene.intercept = (url, body, send) => {
    if (!isListen(url, body)) return send();
    run.listens.push(JSON.parse(body).requests);
    return answerListen(send);
  };
  const counted = (message) => {
    run.deliveryCount += 1;
    return handler(message);
  };
  const options = { signal: stop.signal, concurrency: 8, onError: (error) => scene.errors.push(error.message) };
  const working = Promise.all([scene.queue.work(counted, { ...options, sleepAfterMs }), scene.children.work(runChild, options)]);
  return Object.assign(run, {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await working;
    },
  });
}

const stateOf = async (scene) => (await scene.job.describe()).state;

test("a parent gets the results of several calls in one delivery, each from the request with which it listens", async () => {
  await using scene = await CallScene.withParent();
  const heard = [];
  const answerListen = async (send) => {
    const response = await send();
    const { responses } = await response.clone().json();
    heard.push(...responses.flatMap(({ steps = [] }) => steps.map(({ name }) => name)));
    return response;
  };
  await using run = work(
    scene,
    async (message) => {
      const results = [];
      for (let count = 0; count < 6; count++) results.push(await message.call(`call ${count}`, scene.children, count));
      return results;
    },
    { answerListen },
  );
  expect(await scene.job.result()).toEqual([0, 1, 2, 3, 4, 5]);
  expect(run.deliveryCount).toBe(1);
  expect(new Set(heard).size).toBe(6);
  expect(scene.errors).toEqual([]);
});

test("results that are too large for a batch are read in the same delivery", async () => {
  await using scene = await CallScene.withParent();
  const handler = async (message) => (await message.callEach("work", scene.children, jobsOf(1, 2))).map(({ value }) => value.length);
  await using run = work(scene, handler, { runChild: () => "x".repeat(100_000) });
  expect(await scene.job.result()).toEqual([100_000, 100_000]);
  expect(run.deliveryCount).toBe(1);
});

test("a signal during the pause comes from the request that listens, and causes no second delivery", async () => {
  await using scene = await CallScene.withParent();
  const heard = [];
  const answerListen = async (send) => {
    const responding = send();
    await scene.job.signal("approval", 7);
    const response = await responding;
    const { responses } = await response.clone().json();
    heard.push(...responses.flatMap(({ steps = [] }) => steps.map(({ name }) => name)));
    return response;
  };
  await using run = work(scene, (message) => message.waitFor("approval", DAY_MS), { answerListen });
  expect(await scene.job.result()).toBe(7);
  await eventually(() => heard.length > 0);
  expect([heard, run.deliveryCount]).toEqual([["approval"], 1]);
});

test("a step does not wait behind the request that listens", async () => {
  await using scene = await CallScene.withParent();
  const stored = Promise.withResolvers();
  const handler = async (message) => {
    const calling = message.call("work", scene.children, 7);
    await Promise.race([calling, eventually(() => run.listens.length > 0)]);
    await message.step("meanwhile", () => 1);
    stored.resolve();
    return calling;
  };
  await using run = work(scene, handler, { answerListen: (send) => stored.promise.then(send) });
  expect(await scene.job.result()).toBe(7);
  expect(run.deliveryCount).toBe(1);
});

test("the handler's own snooze is not cut short by an end that it has got", async () => {
  await using scene = await CallScene.withParent();
  await using run = work(scene, async (message) => {
    await message.call("work", scene.children, 7);
    throw new SnoozeError(DAY_MS);
  });
  await eventually(async () => (await stateOf(scene)) === "delayed");
  expect(run.deliveryCount).toBe(1);
});

test("an end that comes only after the handler's own snooze still wakes the job", async () => {
  await using scene = await CallScene.withParent();
  const hasThrown = Promise.withResolvers();
  const hasEnded = async () => (await scene.job.describe()).children?.succeeded === 1;
  const handler = async (message) => {
    if (run.deliveryCount > 1) return "woken";
    void message.call("work", scene.children, 7).catch(() => {});
    await eventually(() => run.listens.length > 0);
    const hasStarted = Promise.withResolvers();
    void message.step("slow", () => {
      hasStarted.resolve();
      return eventually(hasEnded);
    });
    await hasStarted.promise;
    setImmediate(hasThrown.resolve);
    throw new SnoozeError(DAY_MS);
  };
  await using run = work(scene, handler, { runChild: () => hasThrown.promise.then(() => 7) });
  await eventually(() => run.deliveryCount === 2);
  expect(await scene.job.result()).toBe("woken");
});

test("the pause before a later sleep listens from the tail, which removes the wake", async () => {
  await using scene = await CallScene.withParent();
  const released = Promise.withResolvers();
  await using run = work(scene, async (message) => {
    await message.call("work", scene.children, 7);
    await Promise.race([message.sleep("rest", DAY_MS), released.promise]);
  });
  await eventually(() => run.listens.flat().some(({ from }) => from === 3));
  released.resolve();
  expect(run.deliveryCount).toBe(1);
});

test("a loop of quick calls stops listening, so that it sleeps, once it has waited for as long as four pauses", async () => {
  await using scene = await CallScene.withParent();
  const sleepAfterMs = 2000;
  const handler = async (message) => {
    await message.call("first", scene.children, 1);
    return message.call("second", scene.children, 2);
  };
  const runChild = async (child) => {
    await eventually(() => run.listens.length > 0);
    scene.pausedMs = 4 * sleepAfterMs;
    return child.json();
  };
  await using run = work(scene, handler, { sleepAfterMs, runChild });
  expect(await scene.job.result()).toBe(2);
  const listensOfFirstDelivery = run.listens.flat().filter(({ receipt }) => receipt === run.listens[0][0].receipt);
  expect(new Set(listensOfFirstDelivery.map(({ from }) => from))).toEqual(new Set([1]));
});

test("a job without children does not listen", async () => {
  await using scene = await CallScene.withParent();
  await using run = work(scene, (message) => message.sleep("rest", DAY_MS), { sleepAfterMs: 100 });
  await eventually(async () => (await stateOf(scene)) === "delayed");
  expect(run.listens).toEqual([]);
});

test("a stopping worker does not listen", async () => {
  await using scene = await CallScene.withParent();
  const listens = [];
  scene.intercept = (url, body, send) => {
    if (isListen(url, body)) listens.push(body);
    return send();
  };
  expect(await scene.deliver((message) => message.call("work", scene.children, 7), { sleepAfterMs: 100 })).toBe("delayed");
  expect(listens).toEqual([]);
});

const WITHOUT_NEWS = { status: "running", stored: false, steps: [], next: 1, more: false, nowMs: 1 };

test.each([
  ["a response that declines the item", () => Response.json({ responses: [{ status: "alone" }] })],
  ["an early response without records", () => Response.json({ responses: [WITHOUT_NEWS] })],
  ["a proxy that fails", () => new Response("", { status: 502 })],
])("with %s, the parent listens once, sleeps, and is woken", async (_, answerListen) => {
  await using scene = await CallScene.withParent();
  const asleep = eventually(async () => (await stateOf(scene)) === "delayed");
  const handler = (message) => message.call("work", scene.children, 7);
  await using run = work(scene, handler, { sleepAfterMs: 200, answerListen, runChild: () => asleep.then(() => 7) });
  expect(await scene.job.result()).toBe(7);
  expect([run.deliveryCount, run.listens.length]).toEqual([2, 1]);
  expect(scene.errors).toEqual([]);
});

test("jobs that pause together share a request, and only one request of a worker waits for long", async () => {
  const requests = [];
  const routes = {
    listenToSteps(json) {
      requests.push(JSON.parse(json).requests);
      return new Promise(() => {});
    },
  };
  const longListen = { isInFlight: false };
  const [first, second] = [new StepListener(routes, longListen), new StepListener(routes, longListen)];
  for (const listener of [first, second, first, first]) {
    for (const leftMs of [250, 5000, 0]) void listener.listen({ leftMs: () => leftMs, format: String });
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(requests).toEqual([
    [250, 1000],
    [50, 50],
    [50, 50],
  ]);
});
