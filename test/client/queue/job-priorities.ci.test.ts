/** The option `priority`, and the priority of a job that a program reads. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { defineQueue, PicoClient, unchecked } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { CallScene, refusal } from "./call-scene.ts";

const REFUSED = { code: "bad_request", isOutcomeUnknown: false, message: expect.stringContaining("ensure({ fair: true })") };

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns a new queue, and a second handle of it in another client. `lookups` counts the first one's, and can make them fail. */
async function newQueue(settings = {}) {
  const name = crypto.randomUUID();
  const lookups = { count: 0, isFailing: false };
  const counting = async (url, init) => {
    if (init.method !== "GET" || !url.endsWith(name)) return fetch(url, init);
    lookups.count += 1;
    return lookups.isFailing ? refusal(403, "permission_denied") : fetch(url, init);
  };
  const client = new PicoClient({ url: node.pico, seams: { fetch: counting } });
  const other = new PicoClient({ url: node.pico }).queue(name);
  await other.create(settings);
  return { client, queue: client.queue(name), other, lookups };
}

const headerOf = (value) => ({ name: "pico-priority", value });
const priorityHeadersOf = ({ headers }) =>
  headers.filter(({ name }) => name === "pico-priority").map(({ value }) => new TextDecoder().decode(value));

/** Returns the headers `pico-priority` of each ready job, by its value. */
async function storedPriorities(queue) {
  const jobs = await Array.fromAsync(queue.jobs({ state: "ready" }));
  return Object.fromEntries(jobs.map(({ message }) => [message.json(), priorityHeadersOf(message)]));
}

describe("send", () => {
  test("stores a header for any priority but 0, and looks a fair queue up once", async () => {
    const { queue, lookups } = await newQueue({ fair: true });
    for (const priority of [100, -100, 0, undefined]) await queue.send(String(priority), { priority });
    expect([await storedPriorities(queue), lookups.count]).toEqual([{ 100: ["100"], "-100": ["-100"], 0: [], undefined: [] }, 1]);
  });

  test.each([101, -101, 1.5, Number.NaN, "5", null])("refuses the priority %p", async (priority) => {
    const { queue } = await newQueue({ fair: true });
    const error = { code: "bad_request", message: expect.stringContaining("an integer from -100 to 100") };
    await expect(queue.send("job", { priority })).rejects.toMatchObject(error);
  });

  test("without fair, fails only the jobs of a batch that have a priority", async () => {
    const { queue, lookups } = await newQueue();
    for (const lookupCount of [1, 2]) {
      const ends = await Promise.allSettled([0, 5, undefined, -5].map((priority) => queue.send(priority ?? "none", { priority })));
      expect(ends).toMatchObject([{ status: "fulfilled" }, { reason: REFUSED }, { status: "fulfilled" }, { reason: REFUSED }]);
      expect(lookups.count).toBe(lookupCount);
    }
    expect((await queue.receive({ max: 10 })).map((message) => message.json())).toEqual([0, "none", 0, "none"]);
  });

  test("notices that another client has turned fair on, and that its own has turned it off", async () => {
    const { queue, other, lookups } = await newQueue();
    await queue.send("plain");
    await other.updateSettings({ fair: true });
    for (const priority of [1, 2]) await queue.send(priority, { priority });
    expect(lookups.count).toBe(2);
    await queue.updateSettings({ fair: false });
    await expect(queue.send(3, { priority: 3 })).rejects.toMatchObject(REFUSED);
  });

  test("stores the jobs without a priority if the lookup for another fails", async () => {
    const { queue, lookups } = await newQueue();
    await queue.send("first");
    lookups.isFailing = true;
    const ends = await Promise.allSettled([queue.send("urgent", { priority: 1 }), queue.send("second")]);
    expect(ends).toMatchObject([{ reason: { code: "permission_denied" } }, { status: "fulfilled" }]);
    expect(await storedPriorities(queue)).toEqual({ first: [], second: [] });
  });

  test("passes a priority on with a job's headers into any queue, unless the option replaces it", async () => {
    const { queue: fair } = await newQueue({ fair: true });
    const { queue: plain } = await newQueue();
    await fair.send("parent", { priority: 4 });
    const [{ headers }] = await fair.receive();
    await plain.send("kept", { headers });
    await plain.send("cleared", { headers, priority: 0 });
    await fair.send("replaced", { headers, priority: 9 });
    expect([await storedPriorities(plain), await storedPriorities(fair)]).toEqual([{ kept: ["4"], cleared: [] }, { replaced: ["9"] }]);
  });

  test("derives the same id from a job's headers whatever the option, and counts their priority as 0.7.0 does", async () => {
    const { queue } = await newQueue({ fair: true });
    await queue.send("parent", { id: "order-1", priority: 4 });
    const [{ headers, firstRef }] = await queue.receive();
    for (const priority of [undefined, 0, 9]) await queue.send("child", { headers, priority });
    const children = await queue.receive({ max: 10, waitMs: 10_000 });
    expect(children.map(({ id }) => id)).toEqual([`${firstRef}-a5b6056a4183e1a3383ab6ac`]);
  });
});

test("a schedule stores its priority, and without fair is refused", async () => {
  const { queue, other } = await newQueue();
  await expect(queue.schedule("tick", 1, { everyMs: 60_000, priority: -2 })).rejects.toMatchObject(REFUSED);
  expect(await Array.fromAsync(queue.schedules())).toEqual([]);
  await other.updateSettings({ fair: true });
  expect(await queue.schedule("tick", 1, { everyMs: 60_000, priority: -2 })).toMatchObject({ headers: [headerOf("-2")] });
});

test("a defined queue passes a priority on to a send, a schedule, the outbox and a call", async () => {
  const { client, queue } = await newQueue({ fair: true });
  const typed = defineQueue(client, queue.name, { body: unchecked() });
  expect(await typed.schedule("tick", 1, { everyMs: 3_600_000, priority: 2 })).toMatchObject({ headers: [headerOf("2")] });
  for (const { values } of [typed.outboxStatement(1, { priority: 3 }), typed.outboxBatchStatement([{ value: 1, priority: 3 }])]) {
    expect(values.join()).toMatch(/pico-priority\W+3\b/);
  }
  const ref = await typed.send("parent", { priority: 1 });
  const stop = new AbortController();
  let seen: unknown[] = [];
  const handle = async (message) => {
    if (message.data !== "parent") return [message.priority];
    const one = await message.call("one", typed, "child", { priority: 5 });
    const each = await message.callEach("each", typed, [{ value: "own", priority: 6 }, { value: "inherited" }]);
    seen = [message.priority, ...one, ...each.flatMap(({ value }) => value)];
    stop.abort();
  };
  await typed.work(handle, { signal: stop.signal, sleepAfterMs: 0 });
  expect([seen, (await typed.job(ref).describe()).outcome]).toEqual([[1, 5, 6, 1], "succeeded"]);
});

describe("the priority of a job that is read", () => {
  test("is on a lookup, a list, a delivery and a dead letter", async () => {
    const { queue } = await newQueue({ fair: true });
    const job = queue.job(await queue.send("job", { priority: -7 }));
    const [status, [listed]] = [await job.describe(), await Array.fromAsync(queue.jobs())];
    const [message] = await queue.receive({ waitMs: 10_000 });
    await queue.settle({ reject: [{ receipt: message.receipt }] });
    const [letter] = await Array.fromAsync(queue.deadLetters());
    expect([status, status.message, listed, message, letter].map(({ priority }) => priority)).toEqual([-7, -7, -7, -7, -7]);
    expect(JSON.parse(JSON.stringify(status)).priority).toBe(-7);
  });

  test("is 0 without a header, and then does not show in JSON", async () => {
    const { queue } = await newQueue();
    const status = await queue.job(await queue.send("job")).describe();
    const [message] = await queue.receive();
    expect([status.priority, message.priority]).toEqual([0, 0]);
    expect(JSON.stringify([status, message])).not.toContain("priority");
  });

  test("is 0 if the header is invalid", async () => {
    const { queue } = await newQueue({ fair: true });
    await queue.send("job", { headers: [headerOf("high")] });
    await eventually(async () => (await queue.receive()).length === 0 && (await queue.describe()).dead === 1);
    expect(await Array.fromAsync(queue.deadLetters())).toMatchObject([{ priority: 0 }]);
  });
});

describe("a child", () => {
  const ofUrgentParent = (childSettings) => CallScene.withParent({ fair: true }, { priority: 8 }, childSettings);

  test("has its parent's priority, unless it has its own", async () => {
    await using scene = await ofUrgentParent({ fair: true });
    await scene.deliver((parent) =>
      parent.callEach("all", scene.children, [
        { value: "inherited" },
        { value: "forwarded", headers: parent.headers },
        { value: "own", priority: -1, headers: parent.headers },
        { value: "header", headers: [headerOf("2")] },
        { value: "zero", priority: 0, headers: parent.headers },
      ]),
    );
    expect(await storedPriorities(scene.children)).toEqual({ inherited: ["8"], forwarded: ["8"], own: ["-1"], header: ["2"], zero: [] });
  });

  test("inherits a priority in a queue without fair", async () => {
    await using scene = await ofUrgentParent({});
    await scene.deliver((parent) => parent.call("one", scene.children, "child"));
    expect([scene.errors, await storedPriorities(scene.children)]).toEqual([[], { child: ["8"] }]);
  });

  test("with its own priority needs a fair queue, and its siblings are not sent until then", async () => {
    await using scene = await CallScene.withParent();
    const handle = (parent) => parent.callEach("all", scene.children, [{ value: "plain" }, { value: "urgent", priority: 1 }]);
    await scene.deliver(handle);
    expect([scene.errors, await scene.waitingChildren(), await scene.callNames()]).toEqual([[REFUSED.message], [], []]);
    await scene.children.updateSettings({ fair: true });
    await scene.deliver(handle);
    expect(await storedPriorities(scene.children)).toEqual({ plain: [], urgent: ["1"] });
  });

  test("runs once if its priority changes after a send whose response was lost", async () => {
    await using scene = await ofUrgentParent({ fair: true });
    const handlerWith = (options) => (parent) => parent.callEach("all", scene.children, [{ value: "child", ...options }]);
    scene.interceptSends((_body, send) => send().then(() => refusal(403, "permission_denied")));
    await scene.deliver(handlerWith({}));
    scene.interceptSends((_body, send) => send());
    await scene.deliver(handlerWith({ priority: 3 }));
    const priorities = [];
    await scene.runChildren((child) => priorities.push(child.priority));
    expect([priorities, await scene.deliver(handlerWith({ priority: 0 }))]).toEqual([[8], "succeeded"]);
  });
});
