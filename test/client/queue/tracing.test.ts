/** The option `tracing`, with plain hooks. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { AsyncLocalStorage } from "node:async_hooks";
import { type OutboxStatement, PicoClient, type QueueMessage, SnoozeError, type Tracing } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { ScriptedQueue, WITH_OUTPUT } from "./scripted-queue.ts";

const currentTrace = new AsyncLocalStorage<string>();
const INJECTING: Tracing = {
  inject(headers) {
    headers.traceparent = currentTrace.getStore() as string;
  },
};

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

function headersOf({ headers }: QueueMessage): string[] {
  return headers.map(({ name, value }) => `${name}=${Buffer.from(value ?? []).toString()}`);
}

function rowHeadersOf({ values: [json = ""] }: OutboxStatement): unknown[] {
  return JSON.parse(json).map((row: { headers: unknown }) => row.headers);
}

describe("inject", () => {
  test("gives each of several concurrent sends its own trace, and no header to one without a trace", async () => {
    const queue = new PicoClient({ url: node.pico, tracing: INJECTING }).queue("concurrent");
    await queue.create();
    await Promise.all([currentTrace.run("a", () => queue.send(1)), currentTrace.run("b", () => queue.send(2)), queue.send(3)]);
    expect((await queue.receive({ max: 3 })).map(headersOf)).toEqual([["traceparent=a"], ["traceparent=b"], []]);
  });

  test("is called once for each job of an outbox statement", () => {
    let calls = 0;
    const inject = (headers: Record<string, string>) => Object.assign(headers, { call: String(++calls) });
    const queue = new PicoClient({ url: node.pico, tracing: { inject } }).queue("outbox");
    expect(rowHeadersOf(queue.outboxStatement(1))).toEqual([{ call: "1" }]);
    expect(rowHeadersOf(queue.outboxBatchStatement([{ value: 1 }, { value: 2 }]))).toEqual([{ call: "2" }, { call: "3" }]);
  });

  test("replaces the job's headers of the same name, and leaves the caller's list unchanged", async () => {
    const queue = new PicoClient({ url: node.pico, tracing: INJECTING }).queue("replaced");
    await queue.create();
    const headers = Object.freeze([
      { name: "traceparent", value: "old" },
      { name: "tenant", value: "7" },
      { name: "traceparent", value: "older" },
    ]);
    await currentTrace.run("new", () => queue.send(1, { headers }));
    expect((await queue.receive()).map(headersOf)).toEqual([["tenant=7", "traceparent=new"]]);
    const statement = currentTrace.run("new", () => queue.outboxStatement(1, { headers }));
    expect(rowHeadersOf(statement)).toEqual([{ tenant: "7", traceparent: "new" }]);
  });

  test("fails a send if it throws, but is not called for a schedule or an append", async () => {
    const client = new PicoClient({ url: node.pico, tracing: { inject: () => expect.unreachable("no tracer") } });
    const queue = client.queue("scheduled");
    await queue.create();
    expect(await queue.send(1).catch(String)).toContain("no tracer");
    expect(await queue.describe()).toMatchObject({ ready: 0 });
    await queue.schedule("hourly", 1, { everyMs: 3_600_000 });
    await client.stream("/scheduled").append("1");
  });
});

describe("attempt", () => {
  /** Returns a hook that notes how each `run` has settled. */
  function recording(ends: string[]): Tracing {
    return {
      attempt: (_, run) =>
        run()
          .then(String, String)
          .then((end) => ends.push(end)),
    };
  }

  test("gets the job's own queue and its text headers, and runs the handler in its context", async () => {
    const seen: unknown[] = [];
    const tracing: Tracing = {
      attempt({ queue, message, headers }, run) {
        seen.push([queue, message.json(), headers]);
        return currentTrace.run(`trace of ${queue}`, run);
      },
    };
    const client = new PicoClient({ url: node.pico, tracing });
    const headers = [
      { name: "twice", value: "first" },
      { name: "binary", value: Uint8Array.of(0xff) },
      { name: "twice", value: "last" },
    ];
    for (const name of ["urgent", "bulk"]) await client.queue(name).create();
    await client.queue("urgent").send(1, { headers });
    await client.queue("bulk").send(2);
    await client.work(["urgent", "bulk"], () => seen.push(currentTrace.getStore()), { untilEmpty: true });
    expect(seen).toEqual([["urgent", 1, { twice: "last" }], "trace of urgent", ["bulk", 2, {}], "trace of bulk"]);
  });

  test.each([
    ["returns", () => 7, "undefined", "ack 0.1"],
    ["throws", () => JSON.parse("{"), "SyntaxError", "retry 0.1"],
    ["hangs", ({ signal }) => signal.aborted || new Promise(() => {}), "timed out after 100 ms", "retry 0.1"],
    ["snoozes", () => Promise.reject(new SnoozeError(500)), "SnoozeError", "snooze 0.1 500"],
  ])("run settles as the attempt does if the handler %s", async (_, handler, end, outcome) => {
    const ends: string[] = [];
    const server = new ScriptedQueue(recording(ends)).work(handler, { timeoutMs: 100 });
    await server.deliver("0.1");
    await server.clock.advance(100);
    expect([ends, server.outcomes]).toEqual([[expect.stringContaining(end)], [outcome]]);
  });

  test("run rejects with SnoozeError for a sleep and a wait, even if the handler catches that", async () => {
    const ends: string[] = [];
    const queue = new PicoClient({ url: node.pico, tracing: recording(ends) }).queue("sleeping");
    await queue.create();
    const job = queue.job(await queue.send(1));
    for (let delivery = 0; delivery < 3; delivery++) {
      const stop = new AbortController();
      const handle = async (message: QueueMessage) => {
        stop.abort();
        await message.sleep("rest", 3_600_000);
        await message.waitFor("approval", 3_600_000).catch(() => {});
      };
      await queue.work(handle, { signal: stop.signal });
      await (delivery === 0 ? job.retry() : job.timeOut("approval"));
    }
    expect(ends).toEqual([expect.stringContaining("SnoozeError"), expect.stringContaining("SnoozeError"), "undefined"]);
  });

  test("run settles before the result is stored", async () => {
    const ends: string[] = [];
    const server = new ScriptedQueue(recording(ends)).work(() => 7);
    server.outputReply = "hang";
    await server.deliver("0.1", WITH_OUTPUT);
    expect([ends, server.outcomes]).toEqual([["undefined"], []]);
  });

  const never = () => new Promise(() => {});
  const broken = () => expect.unreachable("broken hook");
  const HOOKS: [string, NonNullable<Tracing["attempt"]>, string | null][] = [
    ["passes on the outcome", (_, run) => run(), null],
    ["swallows the error", (_, run) => run().catch(() => "other"), null],
    ["does not wait", (_, run) => void run(), null],
    ["calls run twice", (_, run) => Promise.allSettled([run(), run()]), null],
    ["calls run after an await", (_, run) => Promise.resolve().then(run), null],
    ["hangs after run", (_, run) => run().then(never, never), null],
    ["throws before run", broken, "broken hook"],
    ["throws after run", (_, run) => run().finally(broken), "broken hook"],
    ["never calls run", () => {}, "has ended without calling run"],
    ["hangs before run", never, "has not called run within 5000 ms"],
  ];

  test.each(HOOKS)("a hook that %s changes neither a success nor a failure", async (_, attempt, warning) => {
    const runs: number[] = [];
    const handle = async ({ seq }: QueueMessage) => {
      runs.push(seq);
      if (seq === 1) throw new Error("the handler's own");
      return "own result";
    };
    const server = new ScriptedQueue({ attempt }).work(handle);
    await server.deliver(["0.1", "1.1"], WITH_OUTPUT);
    await server.clock.advance(20_000);
    expect([runs, server.outcomes]).toEqual([
      [0, 1],
      ["ack 0.1", "retry 1.1"],
    ]);
    expect(server.written.join()).toContain('"result":"own result"');
    const warnings = warning === null ? [] : [expect.stringMatching(new RegExp(`^JobWarning: .*${warning}`))];
    expect(server.errors.toSorted()).toEqual(["Error: the handler's own", ...warnings, ...warnings]);
  });
});

test.each([
  [{ extract() {} }, 'tracing has no option "extract"; use inject, attempt'],
  [{ inject: "traceparent" }, "tracing.inject is"],
  [true, "the options of tracing are"],
])("an invalid option is rejected: case %#", (tracing, message) => {
  const create = () => new PicoClient({ url: node.pico, tracing: tracing as Tracing });
  expect(create).toThrow(expect.objectContaining({ code: "bad_request", message: expect.stringContaining(message) }));
});
