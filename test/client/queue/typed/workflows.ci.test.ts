/** The signals and children of defined queues. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { defineQueue, JobError, PermanentError, type QueueRoute, route, SnoozeError, unchecked } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { deadErrors, QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();
const Doubled = z.number().transform((number) => number * 2);

function run(...routes: QueueRoute[]): Promise<void> {
  return client().work(...route(...routes), { ...QUIETLY, sleepAfterMs: 0 });
}

describe("signals", () => {
  const schemas = { body: z.null(), result: unchecked(), signals: { approval: z.boolean(), "paid:card": Doubled, stop: z.null() } };

  test("a name has its own schema, or else that of the part before its colon", async () => {
    const queue = await newQueue(schemas);
    const job = queue.job(await queue.send(null));
    await expect(job.signal("approval:2", "yes")).rejects.toThrow(`invalid signal "approval:2" in queue ${queue.name}: Invalid input`);
    await Promise.all([job.signal("approval:2", true), job.signal("paid:card", 4), job.signal("stop")]);
    await run(queue.handler((order) => Promise.all(["approval:2", "paid:card", "stop"].map((name) => order.waitFor(name, 60_000)))));
    expect(await job.result()).toEqual([true, 8, null]);
  });

  test.each(["aproval", "paid", "toString"])("the undeclared name %s is rejected on both sides", async (name) => {
    const queue = await newQueue(schemas);
    const job = queue.job(await queue.send(null));
    const text = `the queue ${queue.name} has no signal "${name}"; use approval, paid:card, stop, or add it to signals in defineQueue`;
    await expect(job.signal(name, true)).rejects.toMatchObject({ code: "bad_request", message: text });
    await run(queue.handler((order) => void order.waitFor(name, 60_000)));
    expect(await deadErrors(queue)).toEqual([expect.stringContaining(text)]);
  });

  test("an undeclared name that begins with a declared one is told to use a colon", async () => {
    const queue = await newQueue(schemas);
    const job = queue.job(await queue.send(null));
    await expect(job.signal("approval-call_7", true)).rejects.toThrow('for one of several such signals, write "approval:call_7"');
  });

  test.each(["step", "sleep", "defer"])("%s says what is wrong if it is called without its job", async (name) => {
    const queue = await newQueue(schemas);
    await queue.send(null);
    await run(queue.handler(({ [name]: method }) => method("a", 1)));
    expect(await deadErrors(queue)).toEqual([expect.stringContaining(`call it as job.${name}(…), and do not destructure it`)]);
  });

  test("a timeout is undefined, whatever the schema", async () => {
    const queue = await newQueue(schemas);
    const ref = await queue.send(null);
    await run(queue.handler(async (order) => (await order.waitFor("approval", 0)) === undefined));
    expect(await queue.job(ref).result()).toBe(true);
  });

  test("a wrong signal of an untyped sender fails every delivery, until the handler catches its error", async () => {
    const queue = await newQueue(schemas, { attemptsMax: 2 });
    const ref = await queue.send(null);
    await client().queue(queue.name).job(ref).signal("approval", "yes");
    await run(queue.handler((order) => order.waitFor("approval", 60_000)));
    const text = `invalid signal "approval" in queue ${queue.name}: Invalid input: expected boolean, received string`;
    expect(await deadErrors(queue)).toEqual([
      `${text}; a valid signal can replace it, unless the handler catches this error or stores another step`,
    ]);

    await queue.redrive();
    await run(
      queue.handler(async (order) => {
        const isApproved = await order
          .waitFor("approval", 60_000)
          .catch((error) => (error instanceof SnoozeError ? Promise.reject(error) : false));
        return order.step("decide", () => (isApproved ? "ship" : "refund"));
      }),
    );
    expect(await queue.job(ref).result()).toBe("refund");
  });

  test("a valid signal replaces an invalid one that has killed its job, and the summary of its steps shows both", async () => {
    const finishedJobs = "/finished-orders";
    const queue = await newQueue(schemas, { attemptsMax: 2, finishedJobs });
    const ref = await queue.send(null);
    const job = queue.job(ref);
    await client().queue(queue.name).job(ref).signal("approval", "yes");
    let chargeCount = 0;
    const handler = queue.handler(async (order) => {
      await order.step("charge", () => ++chargeCount);
      return order.waitFor("approval", 60_000);
    });
    await run(handler);
    expect([await job.signal("approval", true), await job.retry()]).toEqual([true, true]);
    await run(handler);
    expect([await job.result(), chargeCount]).toEqual([true, 1]);
    let ending = null;
    for await (const record of client().stream(finishedJobs).records()) {
      ending = record.json();
      if (ending.outcome === "succeeded") break;
    }
    const [invalid, , wait, valid] = ending.steps;
    expect([invalid.name, valid.name, wait.endedAtMs]).toEqual(["approval (invalid, record 0)", "approval", valid.atMs]);
  });

  test("an invalid signal stays if the handler has caught its error", async () => {
    const queue = await newQueue(schemas);
    const ref = await queue.send(null);
    const job = queue.job(ref);
    await client().queue(queue.name).job(ref).signal("approval", "yes");
    await run(
      queue.handler((order) => order.waitFor("approval", 60_000).catch((cause) => Promise.reject(new Error("refused", { cause })))),
    );
    expect(await job.signal("approval", true)).toBe(false);
  });

  test("a race keeps its winner after a sleep, although the loser's signal has come too", async () => {
    const queue = await newQueue(schemas);
    const job = queue.job(await queue.send(null));
    const winners: unknown[] = [];
    const working = run(
      queue.handler(async (order) => {
        winners.push(
          await Promise.race([order.sleep("limit", 3_600_000), order.waitFor("approval", Infinity), order.waitFor("paid:card", Infinity)]),
        );
        await order.waitFor("stop", Infinity);
      }),
    );
    await eventually(async () => (await job.describe()).waits?.length === 3);
    await job.signal("paid:card", 1);
    await eventually(async () => (await job.describe()).wait?.name === "stop");
    await job.signal("approval", true);
    await job.signal("stop", null);
    await working;
    expect(winners.length).toBeGreaterThan(1);
    expect(new Set(winners)).toEqual(new Set([2]));
  });
});

describe("children", () => {
  async function newFamily() {
    const parents = await newQueue({ body: z.null(), result: unchecked() });
    const children = await newQueue({ body: Doubled, result: Doubled });
    return { parents, children, parent: parents.job(await parents.send(null)) };
  }

  test("call and callEach send the input with its headers, and return parsed results", async () => {
    const { parents, children, parent } = await newFamily();
    const tenants: string[] = [];
    await run(
      parents.handler(async (job) => {
        const one = await job.call("one", children, 1, { headers: { tenant: "a" } });
        const ends = await job.callEach("many", children, [{ value: 10, headers: { tenant: "b" } }, { value: 0 }]);
        return [one, ...ends.map((end) => (end.status === "fulfilled" ? end.value : end.reason instanceof JobError))];
      }),
      children.handler((job) => {
        if (job.data === 0) throw new PermanentError("zero");
        tenants.push(new TextDecoder().decode(job.headers.find(({ name }) => name === "tenant")?.value));
        return job.data;
      }),
    );
    expect(await parent.result()).toEqual([4, 40, true]);
    expect(tenants).toEqual(["a", "b"]);
  });

  test.each([
    ["call", (job, children) => job.call("one", children, "1"), "invalid body in queue"],
    ["a call that is not awaited", (job, children) => void job.call("one", children, "1"), "invalid body in queue"],
    ["callEach", (job, children) => job.callEach("many", children, [{ value: 1 }, { value: "2" }]), "invalid body of job 1 in queue"],
    ["a list without values", (job, children) => job.callEach("many", children, [1]), "it has no value"],
    ["a name in place of a queue", (job) => job.call("one", "children", 1), "has a string in place of a queue"],
  ])("%s fails the parent for an invalid argument, and sends no child", async (_case, handle, text) => {
    const { parents, children } = await newFamily();
    await run(parents.handler((job) => handle(job, children)));
    expect(await deadErrors(parents)).toEqual([expect.stringContaining(text)]);
    expect((await children.describe()).ready).toBe(0);
  });

  test.each([
    ["call", "comes first", (job, children) => job.call("one", children, 1)],
    ["callEach", "comes first", (job, children) => job.callEach("many", children, [{ value: 1 }]).then(([end]) => end.value)],
    ["call", "follows a step", (job, children) => job.step("a", () => 1).then(() => job.call("one", children, 1))],
  ])("%s does not check a body again once its child is sent, if it %s", async (_method, _place, handle) => {
    const { parents, children, parent } = await newFamily();
    let isTooLate = false;
    const timely = defineQueue(client(), children.name, { body: z.number().refine(() => !isTooLate), result: z.number() });
    const working = run(parents.handler((job) => handle(job, timely)));
    await eventually(async () => (await parent.describe()).state === "delayed");
    isTooLate = true;
    await Promise.all([working, run(children.handler((job) => job.data))]);
    expect(await deadErrors(parents)).toEqual([]);
    expect(await parent.result()).toBe(2);
  });

  test.each([
    ["passes a child that is sent", 1, []],
    ["sends no invalid child", "1", [expect.stringContaining("invalid body in queue")]],
  ])("a delivery with too many steps to come with its message %s", async (_case, value, errors) => {
    const { parents, children, parent } = await newFamily();
    let isTooLate = false;
    const timely = defineQueue(client(), children.name, { body: z.number().refine(() => !isTooLate) });
    await parents.updateSettings({ attemptsMax: 2 });
    const working = run(
      parents.handler((job) => Promise.all([job.step("large", () => "x".repeat(10_000)), job.call("one", timely, value)]).then(() => 0)),
    );
    await eventually(async () => (await parent.describe()).state === "dead" || (await children.describe()).ready === 1);
    isTooLate = true;
    await Promise.all([working, run(children.handler((job) => job.data))]);
    expect(await deadErrors(parents)).toEqual(errors);
    expect((await children.describe()).succeeded).toBe(1 - errors.length);
  });

  test.each([
    ["comes first", (job, children) => job.call("one", children, "1")],
    ["follows a sleep", (job, children) => job.sleep("a", 1).then(() => job.call("one", children, "1"))],
  ])("every attempt checks the body of a call that %s", async (_place, handle) => {
    const { parents, children } = await newFamily();
    await parents.updateSettings({ attemptsMax: 3 });
    await run(parents.handler((job) => handle(job, children)));
    expect(await deadErrors(parents)).toEqual([expect.stringContaining("invalid body in queue")]);
    expect((await children.describe()).ready).toBe(0);
  });

  test.each([
    ["call", (job, children) => job.call("one", children, 1), "invalid result in queue"],
    ["callEach", (job, children) => job.callEach("many", children, [{ value: 1 }]), "invalid result of job 0 in queue"],
  ])("a wrong result in %s fails the parent's attempts, and the child runs once", async (_method, handle, text) => {
    const { parents, children, parent } = await newFamily();
    await parents.updateSettings({ attemptsMax: 3 });
    let runCount = 0;
    await run(
      parents.handler((job) => handle(job, children)),
      children.handler(() => `run ${++runCount}`),
    );
    expect(await parent.describe()).toMatchObject({ state: "dead", attempts: 3, error: expect.stringContaining(text) });
    expect(runCount).toBe(1);
  });

  test("two calls that are awaited in turn leave no unhandled rejection when the parent sleeps", async () => {
    const { parents, children, parent } = await newFamily();
    await run(
      parents.handler(async (job) => {
        const first = job.call("first", children, 1);
        const second = job.call("second", children, 2);
        return [await first, await second];
      }),
      children.handler((job) => job.data),
    );
    expect(await parent.result()).toEqual([4, 8]);
  });

  test("an untyped parent can call a defined queue, and gets the result as it is stored", async () => {
    const { parents, children, parent } = await newFamily();
    await run(
      { queue: parents.name, handle: (message) => message.call("one", children, 1) },
      children.handler((job) => job.data),
    );
    expect(await parent.result()).toBe(2);
  });

  test("a parent that ends cancels its child", async () => {
    const { parents, children } = await newFamily();
    await run(parents.handler((job) => Promise.race([job.call("one", children, 1), job.sleep("limit", 1)])));
    await eventually(async () => (await children.describe()).ready === 0);
    expect(await Array.fromAsync(children.jobs({ state: "done" }))).toMatchObject([{ outcome: "cancelled" }]);
  });
});
