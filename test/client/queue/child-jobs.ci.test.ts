/** The jobs that a handler sends with copies of its job's headers, or after a redrive. `forwarded-headers.ci.test.ts` has the basic rules. */
import { describe, expect, test } from "bun:test";
import { AsyncLocalStorage } from "node:async_hooks";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import { QueueRecord } from "../../../src/client/queue/core/message.ts";
import { RunningParents } from "../../../src/client/queue/core/parent-jobs.ts";
import { toJobRecord } from "../../../src/client/queue/sending/send-options.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { ScriptedQueue } from "./scripted-queue.ts";

const ID = { name: "pico-message-id", value: "x" };
const UNIQUE = { name: "pico-unique", value: "u" };
const TENANT = { name: "tenant", value: "acme" };

const decoded = (headers) => headers.map(({ name, value }) => ({ name, value: new TextDecoder().decode(value) }));
const encoded = (headers) => headers.map(({ name, value }) => ({ name, value: new Uint8Array(Buffer.from(value)) }));
const byName = (headers) => Object.fromEntries(decoded(headers).map(({ name, value }) => [name, value]));
const sentHeaders = (options) => byName(toJobRecord(1, options, 0).headers);
const rowHeaders = ({ values }) => JSON.parse(values[0]).map(({ headers }) => headers);

function receivedHeaders(headers, ref = "q-0-0-5") {
  return Object.assign(new QueueRecord({ headers: encoded(headers) }, null), { ref }).headers;
}

/** `children` belongs to another client than the other two queues. */
async function createQueues(node, settings = {}) {
  const client = new PicoClient({ url: node.pico });
  const failed = client.queue("failed");
  const parents = client.queue("parents");
  const children = new PicoClient({ url: node.pico }).queue("children");
  await Promise.all([failed.create(), children.create()]);
  await parents.create(settings);
  return { parents, children, failed };
}

function workOff(queue, handler) {
  const onError = (error) => {
    if (!(error instanceof PermanentError)) throw error;
  };
  return queue.work(handler, { untilEmpty: true, onError });
}

async function valuesIn(queue) {
  return (await queue.receive({ max: 100 })).map((message) => message.json());
}

/** Returns what the handler returns for a job with these headers. */
async function handle(headers, handler) {
  const { promise, resolve } = Promise.withResolvers();
  const scripted = new ScriptedQueue();
  scripted.work((message) => resolve(Promise.try(handler, message, scripted.queue)));
  await scripted.deliver("0.1", { headers });
  await scripted.stop();
  return promise;
}

/** Runs a program in a new process, which has read no job and printed no warning. */
function outputOf(program) {
  return Bun.spawn([process.execPath, "-e", program], { cwd: `${import.meta.dir}/../../../src/client/queue` }).stdout.text();
}

describe("copied headers", () => {
  test.each([{ id: "x" }, { unique: "u" }])("of a job with %o drop no child, also within steps", async (options) => {
    await using node = await MemoryNode.start();
    const { parents, children } = await createQueues(node);
    await parents.send("parent", options);
    await workOff(parents, async (message) => {
      const headers = decoded(message.headers);
      for (const value of [1, 2, 1]) await children.send(value, { headers });
      for (const value of [3, 4]) await message.step(`send-${value}`, () => children.send(value, { headers }));
    });
    expect(await valuesIn(children)).toEqual([1, 2, 3, 4]);
  });

  test.each([
    ["decoded", decoded],
    ["cloned", (headers) => structuredClone(headers)],
    ["in ArrayBuffers", (headers) => headers.map(({ name, value }) => ({ name, value: Uint8Array.from(value).buffer }))],
    ["parsed from JSON in another order", (headers) => JSON.parse(JSON.stringify(decoded(headers).reverse()))],
  ])("give a child the same id and name as the original ones if they are %s", async (_, copy) => {
    await handle([TENANT, { name: "locale", value: "fr" }, ID, UNIQUE], ({ headers }) => {
      expect(sentHeaders({ headers: copy(headers) })).toEqual(sentHeaders({ headers }));
    });
  });

  test("are recognised if decoding has damaged an id that is not text", async () => {
    const sent = await handle([{ name: ID.name, value_b64: "/w==" }], ({ headers }) => sentHeaders({ headers: decoded(headers) }));
    expect(sent[ID.name]).toStartWith("q-0-0-5-");
  });

  test("give the jobs of the outbox the headers that send gives them", async () => {
    await handle([TENANT, ID, UNIQUE], (message, queue) => {
      const headers = decoded(message.headers);
      const [first, second] = rowHeaders(queue.outboxBatchStatement([1, 2].map((value) => ({ value, headers }))));
      expect(first).toEqual(sentHeaders({ headers: message.headers }));
      expect(second[ID.name]).not.toBe(first[ID.name]);
      expect(second[UNIQUE.name]).not.toBe(first[UNIQUE.name]);
      expect(rowHeaders(queue.outboxStatement(1, { headers, id: "own" }))).toMatchObject([{ [ID.name]: "own" }]);
    });
  });

  test("give a schedule no id and no time, since each tick gets its own", async () => {
    await using node = await MemoryNode.start();
    const { parents, children } = await createQueues(node);
    await parents.send("parent", { id: "x", delayMs: 0, headers: [TENANT] });
    await workOff(parents, ({ headers }) => children.schedule("daily", 1, { cron: "@daily", headers: decoded(headers) }));
    expect(await Array.fromAsync(children.schedules())).toMatchObject([{ headers: [TENANT] }]);
  });

  test("are recognised in the context of another handler, as behind a shared limiter, even after that one has ended", async () => {
    const inContextOfOther = await handle([{ ...ID, value: "other" }], () => AsyncLocalStorage.snapshot());
    await handle([ID, UNIQUE], ({ headers }) => {
      expect(inContextOfOther(() => sentHeaders({ headers: decoded(headers) }))).toEqual(sentHeaders({ headers }));
    });
    expect(inContextOfOther(() => sentHeaders({ headers: [ID] }))).toEqual({ [ID.name]: "x" });
  });

  test("are recognised in the context of a plain job's handler, which has none until the process has read a job with an id", async () => {
    const program = `
      import { AsyncLocalStorage } from "node:async_hooks";
      import { findParent, noteParent, runAsParent } from "./core/parent-jobs.ts";
      const runPlainJob = () => runAsParent({ headers: [] }, () => AsyncLocalStorage.snapshot());
      const job = { firstRef: "parent", headers: [{ name: "pico-message-id", value: Buffer.from("x") }] };
      await runPlainJob();
      console.log(typeof globalThis[Symbol.for("picomq.handlerContext")]);
      noteParent(job);
      const inPlainJob = await runPlainJob();
      runAsParent(job, () => console.log(inPlainJob(findParent, { name: "pico-message-id", value: "x" })?.firstRef));`;
    expect(await outputOf(program)).toBe("undefined\nparent\n");
  });

  test.each([{ id: "x" }, { unique: "u" }])("drop no child if a step has stored them before a job with %o was moved", async (options) => {
    await using node = await MemoryNode.start();
    const { parents, children } = await createQueues(node, { deadLetters: "/failed" });
    await parents.send("parent", options);
    for (const values of [[1], [1, 2, 3]]) {
      await workOff(parents, async (message) => {
        const headers = await message.step("prepare", () => decoded(message.headers));
        for (const value of values) await children.send(value, { headers });
        throw new PermanentError("failed");
      });
      await parents.redrive();
    }
    expect(await valuesIn(children)).toEqual([1, 2, 3]);
  });

  test.each([
    ["the process has received", 'noteParent({ headers: [{ name: "pico-unique", value: Buffer.from("u") }] });'],
    ["an earlier send had as a header", 'send("u");'],
  ])("cause one warning outside a handler, if they have a name that %s", async (_, before) => {
    // The warning is printed once in a process.
    const program = `
      import { noteParent } from "./core/parent-jobs.ts";
      import { toJobRecord } from "./sending/send-options.ts";
      const send = (value) => toJobRecord(1, { headers: [{ name: "pico-unique", value }] }, 0);
      console.warn = console.log;
      ${before}
      for (const value of ["other", "u", "u"]) {
        send(value);
        console.log("sent");
      }`;
    expect(await outputOf(program)).toMatch(/^sent\n.*pico-unique "u".*option unique.*\nsent\nsent\n$/);
  });

  test.each([
    "toNewRecords({ body, headers })",
    "toProducedRecord({ body, headers })",
    "toJsonRecords(body, { headers })",
    'toRecordsStatement("/events", { body, headers })',
  ])("cause one warning if different records get a job's id through %s", async (call) => {
    const program = `
      import { toRecordsStatement } from "../pico/outbox-statement.ts";
      import { toJsonRecords, toNewRecords, toProducedRecord } from "../pico/record-input.ts";
      import { noteParent } from "./core/parent-jobs.ts";
      import { toJobRecord } from "./sending/send-options.ts";
      const receive = () => noteParent({ headers: [{ name: "pico-message-id", value: Buffer.from("x") }] });
      const append = (body, value, headers = [{ name: "pico-message-id", value }]) => ${call};
      console.warn = console.log;
      for (const body of ["a", "b"]) {
        receive();
        for (const id of ["x", "x", "chosen"]) append(body, id);
        toJobRecord("other", { id: "x" }, 0);
      }
      console.log("forwarded");
      for (const body of ["c", "d"]) append(body, "x");`;
    expect(await outputOf(program)).toMatch(/^forwarded\n.*pico-message-id "x".*leave that header out.*\n$/);
  });

  test("are compared with all running handlers in a runtime without async contexts", async () => {
    const context = new RunningParents();
    const parent = { firstRef: "q-0-0-5", headers: encoded([ID]) };
    const { promise, reject } = Promise.withResolvers();
    const running = context.run(parent, () => promise);
    expect(context.candidates()).toEqual([parent]);
    reject(new Error("failed"));
    await expect(running).rejects.toThrow("failed");
    expect(context.candidates()).toEqual([]);
  });
});

describe("an id is kept", () => {
  test("if the handler gives it as an option, or if it is not the parent's", async () => {
    await handle([ID, UNIQUE], ({ headers }) => {
      expect(sentHeaders({ headers: decoded(headers), id: "x", unique: "u" })).toEqual({ [ID.name]: "x", [UNIQUE.name]: "u" });
      expect(sentHeaders({ headers: [{ ...ID, value: "u" }] })).toEqual({ [ID.name]: "u" });
    });
  });

  test("outside all handlers, while its job and a plain one are running", async () => {
    const { promise, resolve } = Promise.withResolvers();
    const scripted = new ScriptedQueue().work(() => promise, { concurrency: 2 });
    await scripted.deliver("0.1", { headers: [ID] });
    await scripted.deliver("1.1");
    const sent = sentHeaders({ headers: [ID] });
    resolve();
    await scripted.stop();
    expect(sent).toEqual({ [ID.name]: "x" });
  });

  test("in the handler of a plain job, if the job with the id has started its worker and ended", async () => {
    const ids = [];
    const inner = new ScriptedQueue();
    await handle([ID], () => void inner.work(() => ids.push(sentHeaders({ headers: [ID] })[ID.name])));
    await inner.deliver("1.1");
    await inner.stop();
    expect(ids).toEqual(["x"]);
  });
});

describe("a derived id or name", () => {
  test("ignores the trace, but not a time that the handler has set or a header that it has removed", () => {
    const headers = receivedHeaders([TENANT, ID]);
    const idWith = (...added) => sentHeaders({ headers: [...headers, ...added] })[ID.name];
    expect(idWith({ name: "traceparent", value: "00-attempt-2" })).toBe(idWith());
    expect(idWith({ name: "pico-deliver-at", value: "1" })).not.toBe(idWith({ name: "pico-deliver-at", value: "2" }));
    expect(sentHeaders({ headers: headers.slice(1) })[ID.name]).not.toBe(idWith());
  });

  test("lets equal children of two parents with one name share their name, but not their id", () => {
    const first = sentHeaders({ headers: receivedHeaders([ID, UNIQUE]) });
    const second = sentHeaders({ headers: receivedHeaders([{ ...ID, value: "y" }, UNIQUE], "q-0-1-5") });
    const ofOtherName = sentHeaders({ headers: receivedHeaders([{ ...UNIQUE, value: "v" }]) });
    expect(second[UNIQUE.name]).toBe(first[UNIQUE.name]);
    expect(second[ID.name]).not.toBe(first[ID.name]);
    expect(ofOtherName[UNIQUE.name]).not.toBe(first[UNIQUE.name]);
  });

  test.each([
    ["unique", ID],
    ["id", UNIQUE],
  ])("differs between children that differ only in the option %s", (option, header) => {
    const derivedWith = (value) => sentHeaders({ headers: receivedHeaders([header]), [option]: value })[header.name];
    expect(derivedWith("a")).toBe(derivedWith("a"));
    expect(derivedWith("a")).not.toBe(derivedWith("b"));
  });

  test("is the one that 0.6.0 derives, for a parent with one header and one option", () => {
    expect(sentHeaders({ headers: receivedHeaders([TENANT, ID]) })[ID.name]).toBe("q-0-0-5-b1aab49b507c2297b68c6c3d");
    expect(sentHeaders({ headers: receivedHeaders([TENANT, UNIQUE]) })[UNIQUE.name]).toBe("cd90c453db0d7cc53b217471");
  });
});

describe.each([
  ["in place", {}],
  ["from a dead-letter queue", { deadLetters: "/failed" }],
])("a parent that is redriven twice %s", (_, settings) => {
  async function childrenOf(options) {
    await using node = await MemoryNode.start();
    const { parents, children } = await createQueues(node, settings);
    await parents.send("parent", { ...options, headers: [TENANT] });
    for (const run of [1, 2, 3]) {
      await workOff(parents, async ({ headers }) => {
        await children.send("same", { headers });
        await children.send(run, { headers: decoded(headers) });
        throw new PermanentError("failed");
      });
      expect(await parents.redrive()).toBe(1);
    }
    return await valuesIn(children);
  }

  test("sends no child again if it has an id", async () => {
    expect(await childrenOf({ id: "x", unique: "u", delayMs: 1, attemptsMax: 2 })).toEqual(["same", 1, 2, 3]);
  });

  test("repeats no waiting child if it has only a unique name", async () => {
    expect(await childrenOf({ unique: "u" })).toEqual(["same", 1, 2, 3]);
  });

  test("is delivered with its unique name, but neither drops a job of that name nor is dropped", async () => {
    await using node = await MemoryNode.start();
    const { parents } = await createQueues(node, settings);
    for (const value of [1, 2]) {
      await parents.send(value, { unique: "u" });
      await workOff(parents, () => Promise.reject(new PermanentError("failed")));
      expect(await parents.redrive()).toBe(value);
    }
    await parents.send(3, { unique: "u" });
    const messages = await parents.receive({ max: 10 });
    expect(messages.map(({ headers }) => decoded(headers).filter(({ name }) => name.endsWith("unique")))).toEqual([
      [UNIQUE],
      [UNIQUE],
      [UNIQUE],
    ]);
  });

  test("has none of its children dropped if it has no id", async () => {
    expect(await childrenOf({})).toEqual(["same", 1, "same", 2, "same", 3]);
  });
});

test("unique and attemptsMax apply to a job that has the headers of a dead letter, and it can read the letter's error", async () => {
  await using node = await MemoryNode.start();
  const { parents, children, failed } = await createQueues(node, { deadLetters: "/failed" });
  await parents.send("parent");
  await workOff(parents, () => Promise.reject(new PermanentError("no such address")));
  const [{ headers }] = await failed.receive({ waitMs: 30_000 });
  for (const value of [1, 2]) await children.send(value, { headers, unique: "u", attemptsMax: 1 });

  const [child, ...others] = await children.receive({ max: 10 });
  expect(others).toHaveLength(0);
  expect(byName(child.headers)["pico-dead-error"]).toBe("no such address");
  await children.settle({ retry: [{ receipt: child.receipt }] });
  expect((await children.job(child.ref).describe()).state).toBe("dead");
});

test("a child of a dead letter gets no unique name, so each failure of jobs with one name can be reported", async () => {
  await using node = await MemoryNode.start();
  const { parents, failed } = await createQueues(node, { deadLetters: "/failed" });
  await parents.send("parent", { unique: "u" });
  await workOff(parents, () => Promise.reject(new PermanentError("failed")));
  const [{ headers }] = await failed.receive({ waitMs: 30_000 });
  expect(byName(headers)["pico-first-unique"]).toBe("u");
  expect(Object.keys(sentHeaders({ headers })).join()).not.toContain("unique");
});

test("a child does not get the MessageId that its parent has in SQS", () => {
  expect(sentHeaders({ headers: receivedHeaders([TENANT, { name: "sqs:id", value: "m" }]) })).toEqual({ tenant: "acme" });
});

test("a schedule takes the headers of a delayed job that has no id", async () => {
  await using node = await MemoryNode.start();
  const { parents, children } = await createQueues(node);
  await parents.send("parent", { delayMs: 0, headers: [TENANT] });
  const [{ headers }] = await parents.receive();
  await children.schedule("daily", 1, { cron: "@daily", headers });
  expect(await Array.fromAsync(children.schedules())).toMatchObject([{ headers: [TENANT] }]);
});
