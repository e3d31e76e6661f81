/** `job.next` in TypeScript. The rules that both workers share are in `test/e2e/worker-rules/message-scenarios.ts`. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { z } from "zod";
import { defineQueue, JobWarning, PicoClient, route, unchecked } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { deadErrors, QUIETLY, useSharedNode } from "../typed/shared-node.ts";

setDefaultTimeout(60_000);

const HOUR_MS = 3_600_000;
const KEY = { key: "customer" };
const ORDERED = { ordered: true };
const SCHEMAS = { body: unchecked(), result: unchecked(), signals: { approval: unchecked() } };
const { client, url, newQueue } = useSharedNode();

/** Sends the bodies with one key, and returns the queue and the handles of the jobs. */
async function queueWith(bodies, schemas = SCHEMAS, settings = {}) {
  const queue = await newQueue(schemas, { ...ORDERED, ...settings });
  const jobs = [];
  for (const body of bodies) jobs.push(queue.job(await queue.send(body, KEY)));
  return { queue, jobs };
}

function untilAsleep(job, name) {
  return eventually(async () => (await job.describe()).wait?.name === `${name} (next)`);
}

async function outcomesOf(jobs) {
  return (await Promise.all(jobs.map((job) => job.describe()))).map(({ outcome, state }) => outcome ?? state);
}

/** Returns the job's body, and those of the messages that are already there. */
async function collect(job) {
  const bodies = [job.data ?? job.json()];
  for (;;) {
    const body = await job.next(`message ${bodies.length}`, 0);
    if (body === undefined) return bodies;
    bodies.push(body);
  }
}

describe("recipes", () => {
  test.each([0, 250])("a conversation answers each message once and in order, with a pause of %d ms", async (sleepAfterMs) => {
    const { queue, jobs } = await queueWith(["hello", "are you there?"]);
    const replies = [];
    const chat = async (job) => {
      for (let turn = 0, text = job.data; text !== undefined; turn++) {
        await job.step(`reply ${turn}`, () => replies.push(text));
        text = await job.next(`message ${turn}`, HOUR_MS);
      }
      return "closed";
    };
    const working = queue.work(chat, { untilEmpty: true, sleepAfterMs });
    await untilAsleep(jobs[0], "message 1");
    const last = queue.job(await queue.send("bye", KEY));
    await untilAsleep(jobs[0], "message 2");
    const status = await jobs[0].describe();
    expect(await last.describe()).toMatchObject({ state: "done", outcome: "taken", takenBy: status.ref });
    const taken = (await jobs[0].steps()).findLast(({ type }) => type === "signal");
    expect(taken).toMatchObject({ name: "message 1 (next)", value: "bye", took: (await last.describe()).ref });
    expect(await jobs[0].timeOut("message 2")).toBe(true);
    await working;
    expect(replies).toEqual(["hello", "are you there?", "bye"]);
    expect(await Promise.all([...jobs, last].map((job) => job.result()))).toEqual(["closed", "closed", "closed"]);
  });

  test("a debounce acts once, on the last body", async () => {
    const { queue } = await queueWith([1, 2, 3]);
    const indexed = [];
    const debounce = async (job) => {
      let latest = job.data;
      for (let turn = 0, body = latest; body !== undefined; turn++) {
        latest = body;
        body = await job.next(`edit ${turn}`, 20);
      }
      await job.step("index", () => indexed.push(latest));
    };
    await queue.work(debounce, { untilEmpty: true });
    expect(indexed).toEqual([3]);
  });

  test("a campaign restarts on a message", async () => {
    const { queue, jobs } = await queueWith(["first cart"]);
    const mails = [];
    const campaign = async (job) => {
      let cart = job.data;
      for (let turn = 0, mail = 1; mail <= 2; turn++) {
        const newer = await job.next(`change ${turn}`, HOUR_MS);
        if (newer === undefined) await job.step(`mail ${turn}`, () => mails.push(`${cart} ${mail}`));
        cart = newer ?? cart;
        mail = newer === undefined ? mail + 1 : 1;
      }
    };
    const working = queue.work(campaign, { untilEmpty: true, sleepAfterMs: 0 });
    for (const turn of [0, 1, 2, 3]) {
      await untilAsleep(jobs[0], `change ${turn}`);
      await (turn === 1 ? queue.send("second cart", KEY) : jobs[0].timeOut(`change ${turn}`));
    }
    await working;
    expect(mails).toEqual(["first cart 1", "second cart 1", "second cart 2"]);
  });

  test("a saga refunds if it is told to cancel while a step runs", async () => {
    const { queue, jobs } = await queueWith(["order"]);
    const saga = async (job) => {
      await job.step("charge", () => queue.send("cancel", KEY));
      if ((await job.next("after charge", 0)) === "cancel") return job.step("refund", () => "refunded");
      return job.step("ship", () => "shipped");
    };
    await queue.work(saga, { untilEmpty: true });
    expect(await jobs[0].result()).toBe("refunded");
  });
});

describe("bodies", () => {
  test("each arrives as json returns it", async () => {
    const bodies = ["start", "text", 0, false, "", [], { nested: { at: 1.5, none: null } }, "null", "é😀"];
    const { queue, jobs } = await queueWith(bodies);
    await client().queue(queue.name).work(collect, { untilEmpty: true });
    expect(await jobs[0].result()).toEqual(bodies);
  });

  test("a worker of many queues parses each with the schema of its queue, also in a replay", async () => {
    const doubled = await queueWith([1, 2], { ...SCHEMAS, body: z.number().transform((number) => number * 2) });
    const trimmed = await queueWith([" a", " b"], { ...SCHEMAS, body: z.string().trim() });
    const handler = async (job) => {
      const bodies = await collect(job);
      await job.sleep("night", 20);
      return bodies;
    };
    await client().work(...route(doubled.queue.handler(handler), trimmed.queue.handler(handler)), { untilEmpty: true, sleepAfterMs: 0 });
    expect(await doubled.jobs[0].result()).toEqual([2, 4]);
    expect(await trimmed.jobs[0].result()).toEqual(["a", "b"]);
  });

  test.each([0, 250])("one that fails the schema is declined once, and runs by itself, with a pause of %d ms", async (sleepAfterMs) => {
    const { queue, jobs } = await queueWith([1], { ...SCHEMAS, body: z.number() });
    const invalid = await client().queue(queue.name).send("two", KEY);
    const warnings = [];
    let deliveryCount = 0;
    const handler = (job) => {
      deliveryCount += 1;
      return job.next("message", HOUR_MS);
    };
    const onError = (error) => error instanceof JobWarning && warnings.push(error.message);
    const working = queue.work(handler, { untilEmpty: true, sleepAfterMs, onError });
    await untilAsleep(jobs[0], "message");
    expect(warnings).toEqual([expect.stringContaining(`next("message") does not take job ${invalid}: invalid body in queue`)]);
    expect(await jobs[0].timeOut("message")).toBe(true);
    await working;
    expect([deliveryCount, ...(await outcomesOf([jobs[0], queue.job(invalid)]))]).toEqual([2, "succeeded", "dead"]);
  });

  test("a schema that changes its input is applied once", async () => {
    const body = z.preprocess((price) => Object.assign(price, { cents: price.cents * 100 }), z.object({ cents: z.number() }));
    const queue = await newQueue({ ...SCHEMAS, body }, ORDERED);
    const plain = client().queue(queue.name);
    const first = queue.job(await plain.send({ cents: 1 }, { ...KEY, output: true }));
    await plain.send({ cents: 2 }, KEY);
    await queue.work((job) => job.next("price", 0), QUIETLY);
    expect(await first.result()).toEqual({ cents: 200 });
  });

  test("a taken one that fails a newer schema fails the attempt, and reaches no catch", async () => {
    const { queue, jobs } = await queueWith([1, "two"]);
    await queue.work((job) => collect(job).then(() => Promise.reject(new Error("crash"))), QUIETLY);
    await jobs[0].retry();
    await defineQueue(client(), queue.name, { body: z.number() }).work((job) => collect(job).catch(() => {}), QUIETLY);
    expect(await deadErrors(queue)).toEqual([expect.stringContaining("invalid body in queue")]);
    await jobs[0].retry();
    await queue.work(collect, QUIETLY);
    expect(await jobs[0].result()).toEqual([1, "two"]);
  });
});

describe("a next that is not awaited alone", () => {
  const timer = () => Bun.sleep(20);
  const inFunction = async (job) => await job.next("m", HOUR_MS);

  test.each([
    ["in a race with a timer", (job) => Promise.race([job.next("m", HOUR_MS), timer()]), "is passed to another promise"],
    [
      "that a new promise wraps",
      (job) => new Promise((end) => Promise.resolve(job.next("m", HOUR_MS)).then(end)),
      "is passed to another promise",
    ],
    [
      "tagged in a race",
      (job) => Promise.race([job.next("m", HOUR_MS).then((body) => ({ body })), timer()]),
      "is passed to another promise",
    ],
    ["with only a catch", (job) => void job.next("m", HOUR_MS).catch(() => {}), "is still open at the handler's return"],
    ["beside other work", (job) => job.next("m", HOUR_MS) && new Promise(() => {}), "is not awaited"],
    ["in a forgotten function", (job) => void inFunction(job), "is still open at the handler's return"],
    ["beside another next", (job) => Promise.all([inFunction(job), job.next("n", 0)]), 'is still open at the start of "n (next)"'],
    ["together with a wait", (job) => Promise.race([job.waitFor("approval", HOUR_MS), inFunction(job)]), 'starts while "approval" is open'],
    [
      "after a race that a step has lost",
      async (job) => {
        const slow = Promise.withResolvers();
        await Promise.race([job.step("slow", () => slow.promise), job.sleep("pause", 0)]);
        slow.resolve();
        await inFunction(job);
      },
      'starts while "slow" is open',
    ],
    [
      "in a race with an earlier sleep",
      async (job) => {
        const deadline = job.sleep("deadline", HOUR_MS);
        await job.step("greet", () => 1);
        await Promise.race([deadline, inFunction(job)]);
      },
      'is still open when the handler awaits "deadline"',
    ],
  ])("%s makes a dead letter, and takes nothing", async (_, mistake, problem) => {
    const { queue, jobs } = await queueWith(["first", "second"]);
    await queue.work((job) => (job.data === "first" ? mistake(job) : null), QUIETLY);
    const [error] = await deadErrors(queue);
    expect(error).toContain(`next("m") ${problem}`);
    expect(error).toContain("await next at once and alone");
    expect(await outcomesOf(jobs)).toEqual(["dead", "succeeded"]);
  });

  test("takes nothing once the handler has thrown, and that error stays the job's", async () => {
    const { queue, jobs } = await queueWith(["first", "second"]);
    const handler = (job) => (job.data === "first" ? Promise.race([inFunction(job), Promise.reject(new Error("too slow"))]) : null);
    await queue.work(handler, QUIETLY);
    expect(await deadErrors(queue)).toEqual([expect.stringContaining("too slow")]);
    expect(await outcomesOf(jobs)).toEqual(["dead", "succeeded"]);
  });
});

describe("requests", () => {
  /** Returns a handle to the queue whose requests for steps pass through `intercept`. */
  function intercepted(queue, intercept) {
    const send = (target, init) => {
      const body = new TextDecoder().decode(init.body);
      return String(target).endsWith("/steps") ? intercept(body, () => fetch(target, init)) : fetch(target, init);
    };
    return new PicoClient({ url: url(), seams: { fetch: send } }).queue(queue.name);
  }

  test("a message that is already there takes two", async () => {
    const { queue } = await queueWith([0, 1, 2, 3]);
    const types = [];
    const counting = intercepted(queue, (body, send) => {
      types.push(/"type":"(\w+)"/.exec(body)?.[1] ?? "read");
      return send();
    });
    await counting.work(collect, { untilEmpty: true });
    expect(types.slice(types.indexOf("wait"))).toEqual(["wait", "signal", "wait", "signal", "wait", "signal", "wait", "elapsed"]);
  });

  test("only a worker without a schema lets the server take a message itself", async () => {
    const starts = [];
    for (const isTyped of [false, true]) {
      const { queue } = await queueWith([0]);
      const noting = intercepted(queue, (body, send) => {
        if (body.includes("forNext")) starts.push(body.includes('"takesAny":true'));
        return send();
      });
      await noting.work(isTyped ? queue.handler(collect).handle : collect, { untilEmpty: true });
    }
    expect(starts).toEqual([true, false]);
  });

  test("a message that is cancelled after its offer is passed over", async () => {
    const { queue, jobs } = await queueWith([0, 1, 2]);
    const cancelling = intercepted(queue, async (body, send) => {
      if (body.includes('"took"') && body.includes("message 1")) await jobs[1].cancel();
      return send();
    });
    await cancelling.work(collect, { untilEmpty: true });
    expect(await jobs[0].result()).toEqual([0, 2]);
  });

  test("a message whose take outlasts the handler's timeout reaches the next delivery", async () => {
    const { queue, jobs } = await queueWith([0, 1], SCHEMAS, { attemptsMax: 2 });
    const timedOut = Promise.withResolvers();
    const stop = new AbortController();
    const slow = intercepted(queue, async (body, send) => {
      const response = await send();
      if (body.includes('"took"')) await timedOut.promise;
      return response;
    });
    const onError = () => {
      stop.abort();
      timedOut.resolve();
    };
    await slow.work(collect, { timeoutMs: 300, signal: stop.signal, onError });
    await queue.work(collect, QUIETLY);
    expect(await jobs[0].result()).toEqual([0, 1]);
  });

  test("a job without room for another message dies with the server's remedy, and that message runs by itself", async () => {
    const { queue, jobs } = await queueWith([0, 1], SCHEMAS, { attemptsMax: 3 });
    const rejection = { error: "conflict", message: "too few records are left; return from the handler before that" };
    const full = intercepted(queue, (body, send) => (body.includes("forNext") ? Response.json(rejection, { status: 409 }) : send()));
    await full.work((job) => (job.json() === 0 ? collect(job) : null), QUIETLY);
    expect(await jobs[0].describe()).toMatchObject({ state: "dead", attempts: 1, error: expect.stringContaining(rejection.message) });
    expect((await jobs[1].describe()).outcome).toBe("succeeded");
  });

  test("a node that does not know next yet makes the job sleep, with a warning", async () => {
    const { queue, jobs } = await queueWith([0]);
    const rejection = { error: "bad_request", message: "unknown member forNext" };
    const old = intercepted(queue, (body, send) => (body.includes("forNext") ? Response.json(rejection, { status: 400 }) : send()));
    const stop = new AbortController();
    const reported = [];
    await old.work(collect, { signal: stop.signal, onError: (error) => stop.abort(reported.push(error.message)) });
    expect(reported).toEqual([expect.stringContaining("upgrade all nodes")]);
    expect(await jobs[0].describe()).toMatchObject({ state: "delayed", isSnoozed: true });
  });
});

test("a rerun from the name of a next keeps the messages above it", async () => {
  const { queue, jobs } = await queueWith([0, 1]);
  await queue.work((job) => collect(job).then(() => Promise.reject(new Error("crash"))), QUIETLY);
  await jobs[0].rerun({ from: "message 2" });
  await queue.work(collect, QUIETLY);
  expect(await jobs[1].result()).toEqual([0, 1]);
});

describe("a rerun that takes another path", () => {
  /** Returns the queue once its first job has taken all the others, has died, and has been rerun from its start. */
  async function rerunWith(bodies) {
    const { queue, jobs } = await queueWith(bodies);
    await queue.work((job) => collect(job).then(() => Promise.reject(new Error("crash"))), QUIETLY);
    await jobs[0].rerun();
    return { queue, jobs };
  }

  test("gets the kept messages under other names, and then new ones", async () => {
    const { queue, jobs } = await rerunWith([0, 1, 2]);
    await queue.send(3, KEY);
    const handler = async (job) => [await job.next("a", 0), await job.next("message 1", 0), await job.next("b", 0)];
    await queue.work(handler, QUIETLY);
    expect(await jobs[0].result()).toEqual([1, 2, 3]);
  });

  test("and ends early says where its messages are, and a second rerun still has each once", async () => {
    const { queue, jobs } = await rerunWith([0, 1, 2, 3]);
    await queue.work((job) => job.next("a", 0), QUIETLY);
    const [error] = await deadErrors(queue);
    expect(error).toMatch(/without reading job \S+ and 1 more.*a rerun.*send them again/);
    await jobs[0].rerun();
    await queue.work(collect, QUIETLY);
    expect(await jobs[0].result()).toEqual([0, 1, 2, 3]);
  });
});

describe("after a deployment", () => {
  /** Returns the queue once its job sleeps in the call `next("old")`. Without a schema, the server takes its message for that call. */
  async function asleepInOldNext() {
    const queue = client().queue((await newQueue(SCHEMAS, ORDERED)).name);
    const first = queue.job(await queue.send("start", { ...KEY, output: true }));
    await queue.work((job) => job.next("old", HOUR_MS), { untilIdle: true, sleepAfterMs: 0 });
    await untilAsleep(first, "old");
    return { queue, first };
  }

  test("a renamed next gets the messages in order", async () => {
    const { queue, first } = await asleepInOldNext();
    for (const body of ["one", "two"]) await queue.send(body, KEY);
    await queue.work(async (job) => [await job.next("new 1", 0), await job.next("new 2", 0)], QUIETLY);
    expect(await first.result()).toEqual(["one", "two"]);
  });

  test("a conversation whose next is renamed dies before it skips a message, and goes on with the old name", async () => {
    const { queue, jobs } = await queueWith(["a", "b"]);
    const replies = [];
    const chatWith = (name) => async (job) => {
      for (let turn = 0, text = job.json(); ; turn++) {
        await job.step(`reply ${turn}`, () => replies.push(text));
        if (text === "e") return;
        text = await job.next(`${name} ${turn}`, HOUR_MS);
      }
    };
    const plain = client().queue(queue.name);
    await plain.work(chatWith("old"), { untilIdle: true, sleepAfterMs: 0 });
    await untilAsleep(jobs[0], "old 1");
    await queue.send("c", KEY);
    const stopping = new AbortController();
    await plain.work(chatWith("new"), { signal: stopping.signal, onError: (error) => error instanceof JobWarning || stopping.abort() });
    expect(await deadErrors(queue)).toEqual([expect.stringContaining('"reply 1" was stored before job')]);
    await jobs[0].redrive();
    for (const body of ["d", "e"]) await queue.send(body, KEY);
    await plain.work(chatWith("old"), QUIETLY);
    expect(replies).toEqual([..."abcde"]);
  });

  test("a plain receive does not get the job", async () => {
    const { queue, first } = await asleepInOldNext();
    await queue.send("one", KEY);
    await eventually(async () => {
      expect(await queue.receive()).toEqual([]);
      return (await first.describe()).error?.includes("cannot replay its waits for messages");
    });
  });

  test("a next still gets its message behind an added race", async () => {
    const { queue, first } = await asleepInOldNext();
    const handler = async (job) => {
      await Promise.race([job.waitFor("approval", HOUR_MS), job.step("check", () => 1)]);
      await job.step("ask", () => queue.send("one", KEY));
      return job.next("old", HOUR_MS);
    };
    await first.retry();
    await queue.work(handler, QUIETLY);
    expect(await first.result()).toBe("one");
  });
});

test("a finished job that was taken names its taker", async () => {
  const { queue, jobs } = await queueWith([0, 1], SCHEMAS, { finishedJobs: "/finished-messages" });
  await queue.work(collect, QUIETLY);
  await eventually(async () => (await Array.fromAsync(queue.finishedJobs())).length === 2);
  const [taken] = await Array.fromAsync(queue.finishedJobs());
  expect(taken).toMatchObject({ outcome: "taken", takenBy: (await jobs[0].describe()).ref });
});

test("a job in a batch has no next", async () => {
  const { queue } = await queueWith([0], { body: unchecked() });
  await queue.workBatch(([job]) => job.next("m", 0), { ...QUIETLY, size: 1 });
  expect(await deadErrors(queue)).toEqual([expect.stringContaining("cannot take messages with next; use work")]);
});
