import { describe, expect, test } from "bun:test";
import type { Clock } from "../../../src/lib/clock.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { MIB, PAGE_BYTES_MAX, SSE_HEARTBEAT_MS } from "../../../src/lib/limits.ts";
import { SSE_COMMENT } from "../../../src/protocol/codec/sse-encoder.ts";
import { AnswerRoom } from "../../../src/protocol/http/response-budget.ts";
import { makePageSource, type PageEvents } from "../../../src/protocol/live/live-pages.ts";
import {
  ANSWER_ROOM_RETRY_MS,
  type EventSource,
  LIVE_READS_PER_TURN,
  LiveReads,
  type NextChunk,
  type TakeRoom,
} from "../../../src/protocol/live/live-reads.ts";
import type { ReadRequest } from "../../../src/streams/stream-service.ts";
import { codeOf } from "../../support/code-of.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { FakeStream } from "../fake-streams.ts";

/** Fires nothing by itself; `fire` runs what is due. */
class HandClock implements Clock {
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

/** Counts what it was asked for, and has `chunks` for its reader; behind them it waits until `wake` is called. */
class CountingSource implements EventSource {
  asked = 0;
  wake: (() => void) | null = null;
  constructor(public chunks = Number.POSITIVE_INFINITY) {}
  next(wake: () => void): Uint8Array | "wait" {
    this.asked += 1;
    if (this.asked <= this.chunks) return new Uint8Array(64 * 1024);
    this.wake = wake;
    return "wait";
  }
  stopWaiting(): void {
    this.wake = null;
  }
}

function lost(): never {
  throw new Error("lost");
}

function open(source: EventSource, known?: LiveReads, room?: AnswerRoom) {
  const clock = new HandClock();
  const liveReads = known ?? new LiveReads(10, new AbortController().signal, clock);
  let ends = 0;
  const body = liveReads.stream(source, { clock, durationMs: 1000, onEnd: () => (ends += 1), ...(room && { room }) });
  return { body, clock, liveReads, ends: () => ends };
}

describe("event streams", () => {
  test("a reader that takes nothing makes the source make next to nothing", async () => {
    const source = new CountingSource();
    const { body } = open(source);
    const reader = body.getReader();
    await reader.read();
    for (let i = 0; i < 100; i++) await Promise.resolve();
    expect(source.asked).toBeLessThanOrEqual(2);
    await reader.cancel();
  });

  test("the time-out ends a stalled reader's stream, and it is forgotten once", async () => {
    const { body, clock, liveReads, ends } = open(new CountingSource());
    const reader = body.getReader();
    await reader.read();
    clock.fire();
    while (!(await reader.read()).done);
    expect(liveReads.count).toBe(0);
    expect(ends()).toBe(1);
    expect(clock.timers.size).toBe(0);
  });

  test.each(["takes it", "leaves"])("a large chunk keeps its room behind the time-out until the client %s", async (what) => {
    const room = new AnswerRoom({ pendingRequests: 10_000 }, MIB);
    const source: EventSource = {
      next(_, takeRoom) {
        takeRoom(MIB);
        return new Uint8Array(MIB);
      },
      stopWaiting() {},
    };
    const { body, clock, ends } = open(source, undefined, room);
    const reader = body.getReader();
    await reader.read();
    clock.fire();
    await quiet();
    expect(ends()).toBe(1);
    expect(() => room.check(MIB)).toThrow();
    if (what === "leaves") await reader.cancel();
    else expect((await reader.read()).done).toBe(true);
    room.check(MIB);
    expect(ends()).toBe(1);
  });

  test("a record for which there is no room is encoded once, with a comment every 15 s, and comes when there is", async () => {
    const clock = new ManualClock();
    const room = new AnswerRoom({ pendingRequests: 10_000 }, 3 * MIB);
    const giveBack = room.take(MIB);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(MIB));
    const request = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    const first = stream.read(request);
    // There is room for it as it is stored, not as it is sent.
    room.check(first.sizeBytes);
    let encoded = 0;
    const encode = () => {
      encoded += 1;
      return new Uint8Array(2 * MIB + 1);
    };
    const source = makePageSource({ service: stream, clock }, first, request, { encode, pieces: () => [] });
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, room, onEnd: () => {} }).getReader();
    const comment = reader.read();
    await clock.advance(SSE_HEARTBEAT_MS - 1);
    expect([Bun.peek.status(comment), encoded]).toEqual(["pending", 1]);
    await clock.advance(1);
    expect((await comment).value).toEqual(SSE_COMMENT);
    const chunk = reader.read();
    await clock.advance(10_000);
    expect([Bun.peek.status(chunk), encoded]).toEqual(["pending", 1]);
    giveBack?.();
    await clock.advance(ANSWER_ROOM_RETRY_MS);
    expect((await chunk).value?.length).toBe(2 * MIB + 1);
    expect(() => room.check(MIB)).toThrow();
    await reader.cancel();
    room.check(3 * MIB);
    expect([clock.timerCount, liveReads.count]).toEqual([0, 0]);
  });

  test("who waits for room keeps the stream alive by looks at its tail, and is told when that is deleted", async () => {
    const clock = new ManualClock();
    const room = new AnswerRoom({ pendingRequests: 10_000 }, 3 * MIB);
    const giveBack = room.take(3 * MIB);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(MIB));
    const request: ReadRequest = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    const first = stream.read(request);
    const asked: ReadRequest["from"][] = [];
    const read = (again: ReadRequest) => {
      asked.push(again.from);
      return stream.read(again);
    };
    const service = Object.assign(Object.create(stream), { read });
    const source = makePageSource({ service, clock }, first, request, { encode: () => new Uint8Array(MIB), pieces: () => [] });
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, room, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await clock.advance(3 * ANSWER_ROOM_RETRY_MS);
    expect([Bun.peek.status(chunk), ...asked]).toEqual(["pending", "tail", "tail", "tail"]);
    stream.isDeleted = true;
    await clock.advance(ANSWER_ROOM_RETRY_MS);
    expect((await chunk).done).toBe(true);
    giveBack?.();
  });

  test("room for a large record is held while that is measured", async () => {
    const clock = new ManualClock();
    const room = new AnswerRoom({ pendingRequests: 10_000 }, 3 * PAGE_BYTES_MAX);
    const giveBack = room.take(PAGE_BYTES_MAX);
    const stream = new FakeStream("/s");
    stream.push("x".repeat(PAGE_BYTES_MAX + 1));
    const request: ReadRequest = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
    let walks = 0;
    const events: PageEvents = {
      encode: () => new Uint8Array(0),
      *pieces() {
        walks += 1;
        // What comes while the room of the first try is free again.
        if (walks > 1) expect(() => room.check(PAGE_BYTES_MAX)).toThrow();
        yield new Uint8Array(2.5 * PAGE_BYTES_MAX);
      },
    };
    const source = makePageSource({ service: stream, clock }, stream.read(request), request, events);
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, room, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await clock.advance(2 * ANSWER_ROOM_RETRY_MS);
    expect([Bun.peek.status(chunk), walks]).toEqual(["pending", 1]);
    giveBack?.();
    await clock.advance(ANSWER_ROOM_RETRY_MS);
    expect([(await chunk).value?.length, walks]).toEqual([2.5 * PAGE_BYTES_MAX, 2]);
    await reader.cancel();
  });

  test("room that was waited for is given back where the record is gone meanwhile", async () => {
    const clock = new ManualClock();
    const room = new AnswerRoom({ pendingRequests: 10_000 }, MIB);
    const giveBack = room.take(MIB);
    const chunks: NextChunk[] = ["wait", new Uint8Array(1), null];
    let asked = 0;
    const source: EventSource = {
      next(wake, takeRoom) {
        asked += 1;
        if (asked === 1) takeRoom(MIB);
        if (asked === 2) clock.schedule(1, wake);
        return chunks[asked - 2] ?? null;
      },
      stopWaiting() {},
    };
    const liveReads = new LiveReads(10, new AbortController().signal, clock);
    const reader = liveReads.stream(source, { clock, durationMs: 60_000, room, onEnd: () => {} }).getReader();
    const chunk = reader.read();
    await quiet();
    giveBack?.();
    await clock.advance(ANSWER_ROOM_RETRY_MS);
    expect(asked).toBe(2);
    room.check(MIB);
    await clock.advance(1);
    expect((await chunk).value?.length).toBe(1);
    expect((await reader.read()).done).toBe(true);
  });

  test("a source that wakes its stream time and again and has nothing is silent all the same", async () => {
    const clock = new ManualClock();
    const source: EventSource = {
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

  test("a stop ends a waiting stream cleanly, behind the chunks that were made", async () => {
    const stopping = new AbortController();
    const { body, liveReads, ends } = open(new CountingSource(1), new LiveReads(10, stopping.signal, new HandClock()));
    const reader = body.getReader();
    expect((await reader.read()).done).toBe(false);
    const last = reader.read();
    stopping.abort();
    expect((await last).done).toBe(true);
    expect(liveReads.count).toBe(0);
    expect(ends()).toBe(1);
  });

  test("a client that leaves takes the source's wait back and is forgotten", async () => {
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

  test("a wait that comes only when the client has left is taken back, and wakes nobody", async () => {
    const made = Promise.withResolvers<NextChunk>();
    let wake = () => {};
    let isWaiting = true;
    const next = (onWake: () => void) => {
      wake = onWake;
      return made.promise;
    };
    const { body, clock, ends } = open({ next, stopWaiting: () => (isWaiting = false) });
    const reader = body.getReader();
    const chunk = reader.read();
    await quiet();
    await reader.cancel();
    expect((await chunk).done).toBe(true);
    made.resolve("wait");
    wake();
    await quiet();
    expect(isWaiting).toBe(false);
    expect(clock.turns).toEqual([]);
    expect(ends()).toBe(1);
  });

  test.each([
    ["throws", () => lost()],
    ["rejects", async () => lost()],
  ])("a source that %s breaks the stream off instead of ending it", async (_, next) => {
    const { body, liveReads } = open({ next, stopWaiting() {} });
    const failure = await body
      .getReader()
      .read()
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(Error);
    expect(liveReads.count).toBe(0);
  });

  test("who leaves while a chunk is made keeps its room until that is over, takes none any more, and waits for nothing", async () => {
    const room = new AnswerRoom({ pendingRequests: 10_000 }, MIB);
    const made = Promise.withResolvers<NextChunk>();
    let takeRoom: TakeRoom = () => {};
    let isWaiting = true;
    const source: EventSource = {
      next(_, take) {
        takeRoom = take;
        take(MIB);
        return made.promise;
      },
      stopWaiting() {
        isWaiting = false;
      },
    };
    const { body, ends } = open(source, undefined, room);
    const reader = body.getReader();
    const read = reader.read();
    await quiet();
    expect(() => room.check(MIB)).toThrow();
    await reader.cancel();
    await read;
    expect(() => takeRoom(MIB)).toThrow();
    expect(() => room.check(MIB)).toThrow();
    made.resolve("wait");
    await quiet();
    room.check(MIB);
    expect([isWaiting, ends()]).toEqual([false, 1]);
  });

  test("a chunk that is being made when the stream is ended is sent before the end", async () => {
    const stopping = new AbortController();
    const made = Promise.withResolvers<NextChunk>();
    const { body, ends } = open({ next: () => made.promise, stopWaiting() {} }, new LiveReads(10, stopping.signal, new HandClock()));
    const reader = body.getReader();
    const chunk = reader.read();
    await quiet();
    stopping.abort();
    expect(ends()).toBe(0);
    made.resolve(new Uint8Array(1));
    expect((await chunk).value?.length).toBe(1);
    expect((await reader.read()).done).toBe(true);
    expect(ends()).toBe(1);
  });

  test("of many that are woken at once a bounded number is served in a turn, all of them in the end", async () => {
    const clock = new HandClock();
    const liveReads = new LiveReads(1000, new AbortController().signal, clock);
    const sources = Array.from({ length: LIVE_READS_PER_TURN * 2 + 1 }, () => new CountingSource(0));
    const bodies = sources.map((source) => liveReads.stream(source, { clock, durationMs: 1000, onEnd: () => {} }).getReader());
    const reads = bodies.map((body) => body.read());
    while (sources.some(({ wake }) => wake === null)) await quiet();
    for (const source of sources) {
      source.chunks = source.asked + 1;
      source.wake?.();
    }
    const served = () => sources.filter(({ asked }) => asked > 1).length;
    const counts = [served()];
    while (clock.turns.length > 0) {
      clock.turn();
      counts.push(served());
    }
    expect(counts).toEqual([0, LIVE_READS_PER_TURN, LIVE_READS_PER_TURN * 2, sources.length]);
    for (const read of await Promise.all(reads)) expect(read.value?.length).toBe(64 * 1024);
    await Promise.all(bodies.map((body) => body.cancel()));
    expect(liveReads.count).toBe(0);
  });

  test("one that is ended between its wake and its turn gets its chunk first", async () => {
    const source = new CountingSource(0);
    const { body, clock, ends } = open(source);
    const reader = body.getReader();
    const read = reader.read();
    while (source.wake === null) await quiet();
    source.chunks = source.asked + 1;
    source.wake();
    clock.fire();
    expect(ends()).toBe(0);
    clock.turn();
    expect((await read).value?.length).toBe(64 * 1024);
    expect((await reader.read()).done).toBe(true);
    expect(ends()).toBe(1);
  });

  test("one live read more than the limit is refused as unavailable", () => {
    const liveReads = new LiveReads(1, new AbortController().signal, new HandClock());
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
    const liveReads = new LiveReads(10, stopping.signal, new HandClock());
    const left = liveReads.wait(client.signal, untilAborted);
    const stopped = liveReads.wait(new AbortController().signal, untilAborted);
    expect(liveReads.count).toBe(2);
    client.abort();
    expect(await left).toBe("aborted");
    stopping.abort();
    expect(await stopped).toBe("aborted");
    expect(await codeOf(() => liveReads.wait(new AbortController().signal, untilAborted))).toBe("unavailable");
    expect(liveReads.count).toBe(0);
  });

  test.each([1, LIVE_READS_PER_TURN, 1000])("of %d that are woken at once only so many go on in a turn as fit it", async (count) => {
    const clock = new HandClock();
    const liveReads = new LiveReads(count, new AbortController().signal, clock);
    const woken = Promise.withResolvers<void>();
    let served = 0;
    for (let i = 0; i < count; i++) void liveReads.wait(new AbortController().signal, () => woken.promise).then(() => (served += 1));
    woken.resolve();
    await quiet();
    // Few need no turn of their own.
    expect(served).toBe(count > LIVE_READS_PER_TURN ? 0 : count);
    while (clock.turns.length > 0) {
      const before = served;
      clock.turn();
      await quiet();
      expect(served - before).toBeWithin(1, LIVE_READS_PER_TURN + 1);
    }
    expect(served).toBe(count);
    expect(liveReads.count).toBe(0);
  });
});
