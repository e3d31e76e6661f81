/** What a worker does between a delivery and its outcome: output, outages, timeouts, cancels and snoozes. */
import { describe, expect, test } from "bun:test";
import { PermanentError, type QueueMessage, SnoozeError } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { LEASE_MS, refOf, ScriptedQueue, WITH_OUTPUT } from "./scripted-queue.ts";

const HOUR_MS = 3_600_000;
const never = () => new Promise(() => {});
const firstAttempts = (count: number) => Array.from({ length: count }, (_, seq) => `${seq}.1`);
const untilAborted = ({ signal }: QueueMessage) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

describe("a result", () => {
  test.each([
    [[undefined, undefined], "[null,null]"],
    [{ at: new Date(0), absent: undefined }, '{"at":"1970-01-01T00:00:00.000Z"}'],
    [{ id: 1234567890123456789n }, '{"id":"1234567890123456789"}'],
    [{ rows: [], parse() {} }, '{"rows":[]}'],
    [undefined, "null"],
  ])("and a report are encoded as JSON: %#", async (value, json) => {
    const server = new ScriptedQueue().work((message) => message.report(value).then(() => value));
    await server.deliver("0.1", WITH_OUTPUT);
    expect(server.written).toEqual([
      `?started=true{"receipt":"0.1","seq":0,"progress":[${json}]}`,
      `{"receipt":"0.1","seq":1,"result":${json}}`,
    ]);
    expect([server.outcomes, server.errors]).toEqual([["ack 0.1"], []]);
  });

  test.each([
    ["a Map", new Map([[1, 2]])],
    ["a Set", new Set([1])],
    ["NaN", Number.NaN],
    ["an invalid Date", new Date(Number.NaN)],
    ["an array of floats", new Float32Array(1)],
    ["a promise", Promise.resolve(1)],
  ])("and a report with %s are refused, as a body is", async (_, tags) => {
    const server = new ScriptedQueue().work((message) => message.report({ tags }).then(() => ({ tags })));
    await server.deliver("0.1", WITH_OUTPUT);
    expect(server.written).toEqual([expect.stringMatching(/"progress":\[\{"picoResultError":"[^{}]*cannot serialize[^{}]*"\}\]\}$/)]);
    expect(server.outcomes).toEqual(["ack 0.1"]);
    expect(server.errors).toEqual([
      expect.stringMatching(/the job goes on.*cannot serialize .* in member "tags"/),
      expect.stringMatching(/the job succeeded.*cannot serialize .* in member "tags"/),
    ]);
  });

  const cycle: unknown[] = [];
  cycle.push(cycle);
  test.each([
    ["has a cycle", () => cycle, null],
    ["is too large", () => "x".repeat(5 * MIB), null],
    ["the token may not write", () => 1, 403],
  ])("that %s is reported, and the job is acknowledged", async (_, handler, reply) => {
    const server = new ScriptedQueue().work(handler);
    server.outputReply = reply;
    await server.deliver("0.1", WITH_OUTPUT);
    expect([server.outcomes, server.errors]).toEqual([["ack 0.1"], [expect.stringContaining("JobWarning: the job succeeded, but")]]);
  });

  test.each([503, 500, 507, "reset", "hang"] as const)("outlasts an outage (%p), with its lease and without its slot", async (reply) => {
    const server = new ScriptedQueue().work(() => 7);
    server.outputReply = reply;
    await server.deliver("0.1", WITH_OUTPUT);
    await server.deliver("1.1");
    await server.clock.advance(1000);
    expect(server.outcomes).toEqual(["ack 1.1"]);
    await server.clock.advance(3 * LEASE_MS);
    expect([server.outcomes, server.errors.length]).toEqual([["ack 1.1"], 1]);
    expect(server.extended.length).toBeGreaterThan(5);
    server.outputReply = null;
    await server.clock.advance(2 * LEASE_MS);
    expect([server.written, server.outcomes]).toEqual([['?started=true{"receipt":"0.1","seq":0,"result":7}'], ["ack 1.1", "ack 0.1"]]);
  });

  test.each([
    [1000, 1],
    [22, 3 * MIB],
  ])("stops the receives once %d of %d bytes wait", async (count, bytes) => {
    const server = new ScriptedQueue().work(() => "x".repeat(bytes));
    server.outputReply = "hang";
    await server.deliver(firstAttempts(count + 3), WITH_OUTPUT);
    await server.clock.advance(1000);
    expect(server.readyCount).toBe(3);
    server.outputReply = { status: "finished" };
    await server.clock.advance(3 * LEASE_MS);
    expect(server.outcomes).toHaveLength(count + 3);
  });

  test("that waits with others leads to one report of their outage", async () => {
    const server = new ScriptedQueue().work(() => 7);
    server.outputReply = 503;
    await server.deliver(firstAttempts(20), WITH_OUTPUT);
    await server.clock.advance(10_000);
    server.outputReply = null;
    await server.clock.advance(2000);
    expect([server.outcomes.length, server.errors.length]).toEqual([20, 1]);
  });

  test("that waits keeps its job from running again in the same worker", async () => {
    let runs = 0;
    const server = new ScriptedQueue().work(() => ++runs);
    server.outputReply = 503;
    await server.deliver("0.1", WITH_OUTPUT);
    await server.clock.advance(1000);
    await server.deliver("0.2", WITH_OUTPUT);
    await server.clock.advance(20_000);
    expect(server.outcomes).toEqual([]);
    server.outputReply = null;
    await server.clock.advance(2000);
    expect([runs, server.outcomes.sort()]).toEqual([1, ["ack 0.1", "ack 0.2"]]);
  });

  test("that is stale is not acknowledged, so the next delivery runs", async () => {
    let runs = 0;
    const server = new ScriptedQueue().work(() => ++runs);
    server.outputReply = { status: "stale" };
    await server.deliver("0.1", WITH_OUTPUT);
    server.outputReply = null;
    await server.deliver("0.2", WITH_OUTPUT);
    expect([runs, server.outcomes]).toEqual([2, ["retry 0.1", "ack 0.2"]]);
  });

  test("that is rejected is reported, even if a report was rejected for the same reason", async () => {
    const server = new ScriptedQueue().work((message) => message.report(1));
    server.outputReply = 403;
    await server.deliver("0.1", WITH_OUTPUT);
    expect(server.errors).toEqual([expect.stringContaining("the job goes on"), expect.stringContaining("the job succeeded, but")]);
  });

  test("that is given up does not acknowledge a later delivery that has waited for it", async () => {
    const server = new ScriptedQueue().work(() => 7);
    server.outputReply = 503;
    await server.deliver("0.1", WITH_OUTPUT);
    await server.clock.advance(1000);
    await server.deliver("0.2", WITH_OUTPUT);
    await server.stop();
    await server.clock.advance(70_000);
    expect(server.outcomes.sort()).toEqual(["release 0.2", "retry 0.1 0"]);
  });

  const NOT_STORED = expect.stringContaining("the job is not acknowledged");

  test.each([
    [55_000, false],
    [65_000, true],
  ])(
    "is retried for a minute after a stop, and its attempt fails if that does not help: an outage of %d ms",
    async (outageMs, isGivenUp) => {
      const server = new ScriptedQueue().work(() => 7);
      server.outputReply = 503;
      await server.deliver("0.1", WITH_OUTPUT);
      await server.stop();
      await server.clock.advance(4000);
      expect(server.outcomes).toEqual([]);
      await server.clock.advance(outageMs - 4000);
      server.outputReply = null;
      await server.clock.advance(2000);
      expect([server.outcomes, server.end]).toEqual([[isGivenUp ? "retry 0.1 0" : "ack 0.1"], "resolved"]);
      expect(server.errors.some((error) => error.includes("the job is not acknowledged"))).toBe(isGivenUp);
    },
  );

  test("is given up at the retry limits, which fails the attempt", async () => {
    const server = new ScriptedQueue().work(() => 7, { retry: { totalMs: 3000 } });
    server.outputReply = 503;
    await server.deliver("0.1", WITH_OUTPUT);
    await server.clock.advance(10_000);
    expect([server.outcomes, server.errors.at(-1)]).toEqual([["retry 0.1"], NOT_STORED]);
  });

  test("is awaited through an outage, until the signal aborts", async () => {
    const server = new ScriptedQueue();
    const waiting = new AbortController();
    const job = server.queue.job(refOf(0));
    server.outputReply = "reset";
    const results = Promise.allSettled([job.result(), job.result({ signal: waiting.signal })]);
    await server.clock.advance(200_000);
    waiting.abort("enough");
    server.outputReply = { events: [], next: 1, end: { type: "result", value: 7 } };
    await server.clock.advance(2000);
    expect(await results).toMatchObject([{ value: 7 }, { reason: "enough" }]);
  });

  test("is asked for less and less often while the token may not wait for it", async () => {
    const server = new ScriptedQueue();
    server.outputReply = "limited";
    const result = server.queue.job(refOf(0)).result();
    await server.clock.advance(100_000);
    expect(server.outputRequestCount).toBeLessThan(30);
    server.outputReply = { events: [], next: 1, end: { type: "result", value: 7 } };
    await server.clock.advance(5100);
    expect(await result).toBe(7);
  });
});

describe("the start of a job with output", () => {
  test("has a request of its own only if the first attempt runs for 100 ms", async () => {
    const server = new ScriptedQueue().work(({ seq }) => (seq === 0 ? 7 : never()));
    await server.deliver(["0.1", "1.1"], WITH_OUTPUT);
    await server.clock.advance(50);
    expect(server.written).toEqual(['?started=true{"receipt":"0.1","seq":0,"result":7}']);
    await server.clock.advance(100);
    expect(server.written.slice(1)).toEqual(['?started=true{"receipt":"1.1","seq":0}']);
  });

  test("is reported if the first attempt fails at once", async () => {
    const server = new ScriptedQueue().work(() => Promise.reject(new Error("no")));
    await server.deliver("0.1", WITH_OUTPUT);
    expect([server.written.length, server.outcomes]).toEqual([1, ["retry 0.1"]]);
  });

  test("delays a later attempt until the server says whether there is a result, for 10 s at most", async () => {
    const started: string[] = [];
    const server = new ScriptedQueue().work(({ receipt }) => started.push(receipt));
    server.outputReply = { status: "finished" };
    await server.deliver("0.2", WITH_OUTPUT);
    server.outputReply = "hang";
    await server.deliver("1.2", WITH_OUTPUT);
    await server.clock.advance(9000);
    expect([started, server.outcomes]).toEqual([[], ["ack 0.2"]]);
    await server.clock.advance(2000);
    expect(started).toEqual(["1.2"]);
  });
});

describe("reports in an outage", () => {
  async function reportTenTimes(message: QueueMessage): Promise<void> {
    for (let count = 0; count < 10; count++) await message.report(count);
  }

  test("delay the handler once, and are stored in order afterwards", async () => {
    const server = new ScriptedQueue().work(reportTenTimes);
    server.outputReply = "hang";
    await server.deliver("0.1", WITH_OUTPUT);
    await server.deliver("1.1");
    await server.clock.advance(3000);
    expect(server.outcomes).toEqual(["ack 1.1"]);
    server.outputReply = null;
    await server.clock.advance(LEASE_MS);
    expect(server.written).toEqual([
      '?started=true{"receipt":"0.1","seq":0,"progress":[0]}',
      '{"receipt":"0.1","seq":1,"progress":[1,2,3,4,5,6,7,8,9],"result":null}',
    ]);
  });

  test("do not keep a failed attempt from being retried", async () => {
    const server = new ScriptedQueue().work((message) => reportTenTimes(message).then(() => Promise.reject(new Error("no"))));
    server.outputReply = "hang";
    await server.deliver("0.1", WITH_OUTPUT);
    await server.clock.advance(3000);
    expect([server.outcomes, server.errors]).toEqual([["retry 0.1"], ["Error: no"]]);
  });
});

describe("a handler that ignores its timeout", () => {
  test("keeps a limited key until it ends", async () => {
    const handler = Promise.withResolvers<void>();
    const server = new ScriptedQueue().work(({ seq }) => seq === 0 && handler.promise, { timeoutMs: 100 });
    await server.deliver(["0.1", "1.1"], { holdsKey: true });
    await server.clock.advance(10 * LEASE_MS);
    expect(server.outcomes).toEqual(["ack 1.1"]);
    expect(server.errors).toEqual([expect.stringContaining("timed out"), expect.stringContaining("keeps its key")]);
    handler.resolve();
    await server.clock.advance(1);
    expect(server.outcomes).toEqual(["ack 1.1", "ack 0.1"]);
  });

  test.each([
    ["returns", () => {}, "ack 0.1", "succeeds all the same"],
    ["throws PermanentError", () => Promise.reject(new PermanentError("no")), "reject 0.1", "PermanentError"],
    ["throws another error", () => Promise.reject(new Error("no")), "retry 0.1", "timed out"],
    ["reads its signal and returns", (message) => message.signal.aborted, "retry 0.1", "timed out"],
  ])("keeps its job until it %s", async (_, end, outcome, lastError) => {
    const slowCall = Promise.withResolvers<void>();
    const server = new ScriptedQueue().work((message) => slowCall.promise.then(() => end(message)), { timeoutMs: 100 });
    await server.deliver("0.1");
    await server.clock.advance(9000);
    expect([server.outcomes, server.errors]).toEqual([[], [expect.stringContaining("timed out")]]);
    slowCall.resolve();
    await server.clock.advance(1);
    expect([server.outcomes, server.errors.at(-1)]).toEqual([[outcome], expect.stringContaining(lastError)]);
  });

  test("gives its job up at once if it has read its signal", async () => {
    const server = new ScriptedQueue().work(({ signal }) => signal.aborted || never(), { timeoutMs: 100 });
    await server.deliver("0.1");
    await server.clock.advance(100);
    expect(server.outcomes).toEqual(["retry 0.1"]);
  });

  test("sends no outcome while the queue may still hold the key of its cancelled job", async () => {
    const server = new ScriptedQueue().work(never, { timeoutMs: 100 });
    await server.deliver("0.1", { holdsKey: true });
    await server.clock.advance(LEASE_MS / 2);
    server.stale.push("0.1");
    await server.clock.advance(LEASE_MS);
    expect(server.outcomes).toEqual([]);
  });

  test.each(["cancel", "stop"])("gives a limited key up after a %s", async (action) => {
    const server = new ScriptedQueue().work(never, { timeoutMs: 100 });
    await server.deliver("0.1", { holdsKey: true });
    await server.clock.advance(2 * LEASE_MS);
    expect(server.outcomes).toEqual([]);
    if (action === "cancel") server.stale.push("0.1");
    else await server.stop();
    await server.clock.advance((action === "cancel" ? 3 : 2) * LEASE_MS);
    expect(server.outcomes).toEqual(["retry 0.1"]);
  });

  test("keeps its share of concurrencyMax for one more lease", async () => {
    const server = new ScriptedQueue().work(never, { timeoutMs: 100 });
    await server.deliver("0.1", { holdsSlot: true });
    await server.clock.advance(LEASE_MS);
    expect(server.outcomes).toEqual([]);
    await server.clock.advance(1000);
    expect(server.outcomes).toEqual(["retry 0.1"]);
  });
});

describe("a lost lease", () => {
  const CANCELLED = "JobWarning: the lease was lost before its end, probably because the job was cancelled or purged";

  test.each([
    ["an extension", untilAborted, {}],
    ["the acknowledgement", () => {}, {}],
    ["a report", untilAborted, WITH_OUTPUT],
  ])("is one warning without a remedy if %s shows a cancel", async (_, handler, members) => {
    const server = new ScriptedQueue().work(handler);
    server.stale.push("0.1");
    server.outputReply = { status: "stale" };
    await server.deliver("0.1", members);
    await server.clock.advance(2 * LEASE_MS);
    expect(server.errors).toEqual([CANCELLED]);
  });

  test.each([{}, WITH_OUTPUT])("has the remedy if the handler has blocked beyond it: %#", async (members) => {
    const server = new ScriptedQueue();
    server.work(() => server.clock.stall(LEASE_MS));
    server.stale.push("0.1");
    await server.deliver("0.1", members);
    expect(server.errors).toEqual([
      expect.stringContaining("if the server was up, a handler may have blocked the event loop; raise leaseMs above 30000"),
    ]);
  });
});

describe("a snooze", () => {
  const snoozeFirst = (delayMs: number) => (message: QueueMessage) => message.seq === 0 && Promise.reject(new SnoozeError(delayMs));

  test.each([
    [5000, 5000],
    [-1, 0],
    [Number.POSITIVE_INFINITY, 720 * HOUR_MS],
  ])("of %d ms is sent, and is no error", async (delayMs, sentMs) => {
    const server = new ScriptedQueue().work(snoozeFirst(delayMs));
    await server.deliver("0.1");
    await server.stop();
    expect([server.outcomes, server.errors, server.end]).toEqual([[`snooze 0.1 ${sentMs}`], [], "resolved"]);
  });

  test("needs a number", () => {
    expect(() => new SnoozeError("later" as never)).toThrow('the delay of a snooze is "later"; pass a number of milliseconds');
  });

  test.each([503, 400])("that meets a gateway's %d holds up no acknowledgement, and is sent with the rest of its delay", async (status) => {
    const server = new ScriptedQueue().work(snoozeFirst(HOUR_MS), { concurrency: 2 });
    server.snoozeReply = status;
    await server.deliver(["0.1", "1.1"]);
    await server.clock.advance(60_000);
    expect([server.outcomes, server.extended.at(-1), server.end]).toEqual([["ack 1.1"], "0.1", null]);
    server.snoozeReply = null;
    await server.clock.advance(10_000);
    const [, snooze = ""] = server.outcomes;
    expect(snooze).toStartWith("snooze 0.1 ");
    expect(Number(snooze.split(" ")[2])).toBeWithin(HOUR_MS - 70_001, HOUR_MS - 60_000);
  });

  test("that the server rejects ends the worker, like any other outcome", async () => {
    const server = new ScriptedQueue().work(snoozeFirst(5000));
    server.snoozeReply = 403;
    await server.deliver("0.1");
    await server.clock.advance(10_000);
    expect([server.outcomes, server.end]).toEqual([[], expect.stringContaining("403")]);
  });
});
