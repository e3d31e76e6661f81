import { describe, expect, test } from "bun:test";
import { SSE_COMMENT } from "../../../../src/api/http/codec/sse-encoder.ts";
import { makePageSource, type PageEvents } from "../../../../src/api/http/live/live-pages.ts";
import {
  BUDGET_RETRY_MS,
  type EventSource,
  LiveReads,
  type NextChunk,
  type ReserveBytes,
} from "../../../../src/api/http/live/live-reads.ts";
import { FULL_NODE_CLIENTS_MAX, PAGE_BYTES_MAX, SSE_HEARTBEAT_MS } from "../../../../src/domain/limits.ts";
import type { ResponseBudget } from "../../../../src/domain/memory/response-budget.ts";
import { READS_PER_TURN_MIN } from "../../../../src/lib/async/turn-queue.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import type { Clock } from "../../../../src/lib/clock.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { MIB } from "../../../../src/lib/units.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";
import { ManualMemory } from "../../../support/manual-memory.ts";
import { strictBudget } from "../../../support/response-budgets.ts";
import { FakeStream } from "../fake-streams.ts";

/** A clock that runs timers only on `fire`, and queued callbacks only on `turn`. */
class TriggeredClock implements Clock {
  readonly timers = new Set<() => void>();
  nowMs = () => 0;
  monotonicMs = () => 0;
  schedule(_delayMs: number, run: () => void) {
    this.timers.add(run);
    return { cancel: () => this.timers.delete(run) };
  }
  readonly turns: (() => void)[] = [];
  soon(run: () => void): void {
    this.turns.push(run);
  }
  turn(): void {
    this.turns.shift()?.();
  }
  fire(): void {
    for (const run of [...this.timers]) run();
  }
}

/** Counts calls to `next`. Returns `chunks` chunks, then waits until `wake` is called. */
class CountingSource implements EventSource {
  readonly lineName = 1;
  calls = 0;
  wake: (() => void) | null = null;
  constructor(public chunks = Number.POSITIVE_INFINITY) {}
  next(wake: () => void): Uint8Array | "wait" {
    this.calls += 1;
    if (this.calls <= this.chunks) return new Uint8Array(64 * 1024);
    this.wake = wake;
    return "wait";
  }
  stopWaiting(): void {
    this.wake = null;
  }
}

/** Reserves 1 MiB for a chunk that comes in the given pieces. */
function sourceInPieces(pieces: readonly string[]) {
  const produced: string[] = [];
  const nextPiece = async () => {
    const piece = pieces[produced.length];
    if (piece === undefined) return null;
    produced.push(piece);
    return Buffer.from(piece);
  };
  const source: EventSource = {
    lineName: 1,
    next(_, reserveBytes) {
      reserveBytes(MIB);
      return nextPiece;
    },
    stopWaiting() {},
  };
  return { source, produced };
}

function lost(): never {
  throw new Error("lost");
}

function open(source: EventSource, known?: LiveReads, budget?: ResponseBudget) {
  const clock = new TriggeredClock();
  const liveReads = known ?? new LiveReads(10, new AbortController().signal, clock);
  let ends = 0;
  const body = liveReads.stream(source, { clock, durationMs: 1000, onEnd: () => (ends += 1), ...(budget && { budget }) });
  return { body, clock, liveReads, ends: () => ends };
}

describe("event streams", () => {
  test("a stalled reader stops the source from producing chunks", async () => {
    const source = new CountingSource();
    const { body } = open(source);
    const reader = body.getReader();
    await reader.read();
    for (let i = 0; i < 100; i++) await Promise.resolve();
    expect(source.calls).toBeLessThanOrEqual(2);
    await reader.cancel();
  });

  test("the time limit ends a stalled reader's stream, and cleans it up once", async () => {
    const { body, clock, liveReads, ends } = open(new CountingSource());
    const reader = body.getReader();
    await reader.read();
    clock.fire();
    while (!(await reader.read()).done);
    expect(liveReads.count).toBe(0);
    expect(ends()).toBe(1);
    expect(clock.timers.size).toBe(0);
  });

  test("a chunk in pieces is produced as it is read, and is completed after the time limit", async () => {
    const { source, produced } = sourceInPieces(["a", "b", "c"]);
    const { body, clock, ends } = open(source);
    const reader = body.getReader();
    await reader.read();
    await quiet();
    expect(produced).toEqual(["a"]);
    clock.monotonicMs = () => 2 * SSE_HEARTBEAT_MS;
    clock.fire();
    expect(ends()).toBe(1);
    let rest = "";
    for (let read = await reader.read(); !read.done; read = await reader.read()) rest += Buffer.from(read.value).toString();
    expect(rest).toBe("bc");
  });

  test.each(["reads them all", "leaves"])("pieces keep their reservation until the client %s", async (what) => {
    const budget = strictBudget(MIB);
    const { body, clock } = open(sourceInPieces(["a", "b"]).source, undefined, budget);
    const reader = body.getReader();
    await reader.read();
    clock.fire();
    expect(await codeOf(async () => budget.check(MIB))).toBe("unavailable");
    if (what === "leaves") await reader.cancel();
    else while (!(await reader.read()).done);
    budget.check(MIB);
  });

  test("a piece that fails aborts the stream", async () => {
    const { body, ends } = open({ lineName: 1, next: () => async () => lost(), stopWaiting() {} });
    await expect(body.getReader().read()).rejects.toThrow("lost");
    expect(ends()).toBe(1);
  });

  test.each(["reads it", "leaves"])("a large chunk keeps its reservation after the time limit until the client %s", async (what) => {
    const budget = strictBudget(MIB);
    const source: EventSource = {
      lineName: 1,
      next(_, reserveBytes) {
        reserveBytes(MIB);
        return new Uint8Array(MIB);
      },
      stopWaiting() {},
    };
    const { body, clock, ends } = open(source, undefined, budget);
    const reader = body.getReader();
    await reader.read();
    clock.fire();
    await quiet();
    expect(ends()).toBe(1);
    expect(() => budget.check(MIB)).toThrow();
    if (what === "leaves") await reader.cancel();
    else expect((await reader.read()).done).toBe(true);
    budget.check(MIB);
    expect(ends()).toBe(1);
  });

  test("a record that exceeds the budget is not re-encoded while it waits, heartbeats continue, and it is sent once it fits", async () => {
    const clock = new ManualClock();
    const budget = strictBudget(3 * MIB);
    const release = budget.reserve(MIB);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(MIB));
    const request = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    const first = stream.read(request);
    // The record fits the budget as stored, but not as encoded.
    budget.check(first.sizeBytes);
    let encoded = 0;
    const encode = () => {
      encoded += 1;
      return new Uint8Array(2 * MIB + 1);
    };
    const source = makePageSource({ service: stream, work: new WorkQueue(clock) }, first, request, { encode, chunks: () => [] });
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, budget, onEnd: () => {} }).getReader();
    const comment = reader.read();
    await clock.advance(SSE_HEARTBEAT_MS - 1);
    expect([Bun.peek.status(comment), encoded]).toEqual(["pending", 1]);
    await clock.advance(1);
    expect((await comment).value).toEqual(SSE_COMMENT);
    const chunk = reader.read();
    await clock.advance(10_000);
    expect([Bun.peek.status(chunk), encoded]).toEqual(["pending", 1]);
    release?.();
    await clock.advance(BUDGET_RETRY_MS);
    expect((await chunk).value?.length).toBe(2 * MIB + 1);
    expect(() => budget.check(MIB)).toThrow();
    await reader.cancel();
    budget.check(3 * MIB);
    expect([clock.timerCount, liveReads.count]).toEqual([0, 0]);
  });

  test("a reader that waits for budget polls the tail, and ends when the stream is deleted", async () => {
    const clock = new ManualClock();
    const budget = strictBudget(3 * MIB);
    const release = budget.reserve(3 * MIB);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(MIB));
    const request: ReadRequest = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    const first = stream.read(request);
    const calls: ReadRequest["from"][] = [];
    const read = (again: ReadRequest) => {
      calls.push(again.from);
      return stream.read(again);
    };
    const service = Object.assign(Object.create(stream), { read });
    const source = makePageSource({ service, work: new WorkQueue({ monotonicMs: () => 0, soon: queueMicrotask }) }, first, request, {
      encode: () => new Uint8Array(MIB),
      chunks: () => [],
    });
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, budget, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await clock.advance(3 * BUDGET_RETRY_MS);
    expect([Bun.peek.status(chunk), ...calls]).toEqual(["pending", "tail", "tail", "tail"]);
    stream.isDeleted = true;
    await clock.advance(BUDGET_RETRY_MS);
    expect((await chunk).done).toBe(true);
    release?.();
  });

  test("a large record is encoded only once what it holds fits the budget", async () => {
    const clock = new ManualClock();
    const budget = strictBudget(3 * PAGE_BYTES_MAX);
    const release = budget.reserve(PAGE_BYTES_MAX);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(PAGE_BYTES_MAX + 1));
    const request: ReadRequest = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    let passes = 0;
    const events: PageEvents = {
      encode: () => new Uint8Array(0),
      prepare: async () => 2.5 * PAGE_BYTES_MAX,
      *chunks() {
        passes += 1;
        expect(() => budget.check(PAGE_BYTES_MAX)).toThrow();
        yield new Uint8Array(7);
      },
    };
    const source = makePageSource({ service: stream, work: new WorkQueue(clock) }, stream.read(request), request, events);
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, budget, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await clock.advance(2 * BUDGET_RETRY_MS);
    expect([Bun.peek.status(chunk), passes]).toEqual(["pending", 0]);
    release?.();
    await clock.advance(BUDGET_RETRY_MS);
    expect([(await chunk).value?.length, passes]).toEqual([7, 1]);
    await reader.cancel();
  });

  test("a retry leaves no reservation if the record no longer exists", async () => {
    const clock = new ManualClock();
    const budget = strictBudget(MIB);
    const release = budget.reserve(MIB);
    const chunks: NextChunk[] = ["wait", new Uint8Array(1), null];
    let calls = 0;
    const source: EventSource = {
      lineName: 1,
      next(wake, reserveBytes) {
        calls += 1;
        if (calls === 1) reserveBytes(MIB);
        if (calls === 2) clock.schedule(1, wake);
        return chunks[calls - 2] ?? null;
      },
      stopWaiting() {},
    };
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, budget, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await quiet();
    release?.();
    await clock.advance(BUDGET_RETRY_MS);
    expect(calls).toBe(2);
    budget.check(MIB);
    await clock.advance(1);
    expect((await chunk).value?.length).toBe(1);
    expect((await reader.read()).done).toBe(true);
  });

  test("heartbeats continue if the source keeps waking the stream without data", async () => {
    const clock = new ManualClock();
    const source: EventSource = {
      lineName: 1,
      next(wake) {
        clock.schedule(1000, wake);
        return "wait";
      },
      stopWaiting() {},
    };
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, onEnd: () => {} }).getReader();
    for (let comments = 0; comments < 3; comments++) {
      const comment = reader.read();
      await clock.advance(SSE_HEARTBEAT_MS - 1);
      expect(Bun.peek.status(comment)).toBe("pending");
      await clock.advance(1);
      expect((await comment).value).toEqual(SSE_COMMENT);
    }
    await reader.cancel();
  });

  test("a stop ends a waiting stream cleanly, after the chunks already produced", async () => {
    const stopping = new AbortController();
    const { body, liveReads, ends } = open(new CountingSource(1), new LiveReads(10, stopping.signal, new TriggeredClock()));
    const reader = body.getReader();
    expect((await reader.read()).done).toBe(false);
    const last = reader.read();
    stopping.abort();
    expect((await last).done).toBe(true);
    expect(liveReads.count).toBe(0);
    expect(ends()).toBe(1);
  });

  test("a disconnect cancels the source's wait and cleans up the stream", async () => {
    const source = new CountingSource(1);
    const { body, liveReads, ends, clock } = open(source);
    const reader = body.getReader();
    await reader.read();
    await reader.cancel();
    expect(liveReads.count).toBe(0);
    expect(source.wake).toBeNull();
    expect(ends()).toBe(1);
    expect(clock.timers.size).toBe(0);
  });

  test("a wait that starts after the client disconnected is cancelled and schedules no turn", async () => {
    const produced = Promise.withResolvers<NextChunk>();
    let wake = () => {};
    let isWaiting = true;
    const next = (onWake: () => void) => {
      wake = onWake;
      return produced.promise;
    };
    const { body, clock, ends } = open({ lineName: 1, next, stopWaiting: () => (isWaiting = false) });
    const reader = body.getReader();
    const chunk = reader.read();
    await quiet();
    await reader.cancel();
    expect((await chunk).done).toBe(true);
    produced.resolve("wait");
    wake();
    await quiet();
    expect(isWaiting).toBe(false);
    expect(clock.turns).toEqual([]);
    expect(ends()).toBe(1);
  });

  test.each([
    ["throws", () => lost()],
    ["rejects", async () => lost()],
  ])("a source that %s aborts the stream instead of ending it", async (_, next) => {
    const { body, liveReads } = open({ lineName: 1, next, stopWaiting() {} });
    const failure = await body
      .getReader()
      .read()
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(Error);
    expect(liveReads.count).toBe(0);
  });

  test("after a disconnect, a chunk being produced keeps its reservation until it completes and cannot reserve more", async () => {
    const budget = strictBudget(MIB);
    const produced = Promise.withResolvers<NextChunk>();
    let reserveBytes: ReserveBytes = () => {};
    let isWaiting = true;
    const source: EventSource = {
      lineName: 1,
      next(_, reserve) {
        reserveBytes = reserve;
        reserve(MIB);
        return produced.promise;
      },
      stopWaiting() {
        isWaiting = false;
      },
    };
    const { body, ends } = open(source, undefined, budget);
    const reader = body.getReader();
    const read = reader.read();
    await quiet();
    expect(() => budget.check(MIB)).toThrow();
    await reader.cancel();
    await read;
    expect(() => reserveBytes(MIB)).toThrow();
    expect(() => budget.check(MIB)).toThrow();
    produced.resolve("wait");
    await quiet();
    budget.check(MIB);
    expect([isWaiting, ends()]).toEqual([false, 1]);
  });

  test("a chunk that is being produced when the stream ends is still sent", async () => {
    const stopping = new AbortController();
    const produced = Promise.withResolvers<NextChunk>();
    const { body, ends } = open(
      { lineName: 1, next: () => produced.promise, stopWaiting() {} },
      new LiveReads(10, stopping.signal, new TriggeredClock()),
    );
    const reader = body.getReader();
    const chunk = reader.read();
    await quiet();
    stopping.abort();
    expect(ends()).toBe(0);
    produced.resolve(new Uint8Array(1));
    expect((await chunk).value?.length).toBe(1);
    expect((await reader.read()).done).toBe(true);
    expect(ends()).toBe(1);
  });

  test("streams woken together are all served, a limited number per turn", async () => {
    const clock = new TriggeredClock();
    const liveReads = new LiveReads(1000, new AbortController().signal, clock);
    const sources = Array.from({ length: READS_PER_TURN_MIN * 2 + 1 }, () => new CountingSource(0));
    const bodies = sources.map((source) => liveReads.stream(source, { clock, durationMs: 1000, onEnd: () => {} }).getReader());
    const reads = bodies.map((body) => body.read());
    while (sources.some(({ wake }) => wake === null)) await quiet();
    for (const source of sources) {
      source.chunks = source.calls + 1;
      source.wake?.();
    }
    const served = () => sources.filter(({ calls }) => calls > 1).length;
    const counts = [served()];
    while (clock.turns.length > 0) {
      clock.turn();
      counts.push(served());
    }
    expect(counts).toEqual([0, READS_PER_TURN_MIN, READS_PER_TURN_MIN * 2, sources.length]);
    for (const read of await Promise.all(reads)) expect(read.value?.length).toBe(64 * 1024);
    await Promise.all(bodies.map((body) => body.cancel()));
    expect(liveReads.count).toBe(0);
  });

  test("a stream that ends between its wake-up and its turn gets its chunk first", async () => {
    const source = new CountingSource(0);
    const { body, clock, ends } = open(source);
    const reader = body.getReader();
    const read = reader.read();
    while (source.wake === null) await quiet();
    source.chunks = source.calls + 1;
    source.wake();
    clock.fire();
    expect(ends()).toBe(0);
    clock.turn();
    expect((await read).value?.length).toBe(64 * 1024);
    expect((await reader.read()).done).toBe(true);
    expect(ends()).toBe(1);
  });

  test("a live read beyond the limit is rejected as unavailable", () => {
    const liveReads = new LiveReads(1, new AbortController().signal, new TriggeredClock());
    open(new CountingSource(0), liveReads);
    let code = "none";
    try {
      open(new CountingSource(0), liveReads);
    } catch (error) {
      if (isPicoError(error)) code = error.code;
    }
    expect(code).toBe("unavailable");
  });
});

describe("waits", () => {
  const untilAborted = (signal: AbortSignal) =>
    new Promise<string>((resolve) => {
      if (signal.aborted) resolve("aborted");
      signal.addEventListener("abort", () => resolve("aborted"), { once: true });
    });

  test("a client that leaves, or a stop, aborts the wait", async () => {
    const stopping = new AbortController();
    const client = new AbortController();
    const liveReads = new LiveReads(10, stopping.signal, new TriggeredClock());
    const left = liveReads.wait(client.signal, untilAborted, null, 1);
    const stopped = liveReads.wait(new AbortController().signal, untilAborted, null, 1);
    expect(liveReads.count).toBe(2);
    client.abort();
    expect(await left).toBe("aborted");
    stopping.abort();
    expect(await stopped).toBe("aborted");
    expect(await codeOf(() => liveReads.wait(new AbortController().signal, untilAborted, null, 1))).toBe("unavailable");
    expect(liveReads.count).toBe(0);
  });

  test.each([1, READS_PER_TURN_MIN, 1000])("%d waits woken together resume a limited number per turn", async (count) => {
    const clock = new TriggeredClock();
    const liveReads = new LiveReads(count, new AbortController().signal, clock);
    const woken = Promise.withResolvers<void>();
    let served = 0;
    for (let i = 0; i < count; i++)
      void liveReads.wait(new AbortController().signal, () => woken.promise, null, 1).then(() => (served += 1));
    woken.resolve();
    await quiet();
    // Waits that fit into one turn are not queued.
    expect(served).toBe(count > READS_PER_TURN_MIN ? 0 : count);
    while (clock.turns.length > 0) {
      const before = served;
      clock.turn();
      await quiet();
      expect(served - before).toBeWithin(1, READS_PER_TURN_MIN + 1);
    }
    expect(served).toBe(count);
    expect(liveReads.count).toBe(0);
  });

  test("waits on different streams resume in one turn", async () => {
    const clock = new TriggeredClock();
    const liveReads = new LiveReads(1000, new AbortController().signal, clock);
    const waits = Array.from({ length: 1000 }, (_, streamId) => liveReads.wait(new AbortController().signal, quiet, null, streamId));
    await quiet();
    await quiet();
    clock.turn();
    await Promise.all(waits);
    expect(clock.turns).toEqual([]);
  });
});

test("fewer live reads are accepted while memory is full", () => {
  const memory = new ManualMemory();
  const { signal } = new AbortController();
  const reads = new LiveReads(2 * FULL_NODE_CLIENTS_MAX, signal, new ManualClock(), undefined, memory);
  memory.measure("full");
  for (let count = 0; count < FULL_NODE_CLIENTS_MAX; count++)
    void reads.wait(new AbortController().signal, () => new Promise(() => {}), null, "/s");
  expect(reads.count).toBe(FULL_NODE_CLIENTS_MAX);
  expect(() => reads.checkCapacity(null)).toThrow("memory is full");
  memory.measure("short");
  expect(() => reads.checkCapacity(null)).not.toThrow();
});
