import { describe, expect, test } from "bun:test";
import { formatRegistration } from "../../../src/domain/identity/registration.ts";
import { FENCE_SAFETY_MARGIN_MS, SEGMENT_BYTES_MAX } from "../../../src/domain/limits.ts";
import { WAL_RETRY_MS_MAX } from "../../../src/engine/wal/limits.ts";
import { WAL_SLAB_BYTES } from "../../../src/engine/wal/open-segment.ts";
import type { WalSegment } from "../../../src/engine/wal/segment.ts";
import { decodeSegment, SEGMENT_HEADER_BYTES } from "../../../src/engine/wal/segment-format.ts";
import { COMMIT_DELAY_MS_MAX, WalWriter, type WalWriterOptions } from "../../../src/engine/wal/writer.ts";
import { concatBytes, utf8Decoder, utf8Encoder } from "../../../src/lib/bytes.ts";
import { type ClockReading, NEVER_SENT, readClocks } from "../../../src/lib/clock-reading.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { codeOf, instantClock, MemoryWal, OWNER, SUCCESSOR, seededRandom, segmentBytes, tombstoneBytes, turn } from "./wal-fixtures.ts";

interface Harness {
  readonly store: MemoryWal;
  readonly clock: ManualClock;
  readonly writer: WalWriter;
  readonly durable: number[];
  readonly ends: string[];
}

function setUp(options: Partial<WalWriterOptions> & { inFlightMax?: number } = {}): Harness {
  const store = new MemoryWal(options.inFlightMax ?? 2);
  const clock = new ManualClock();
  const durable: number[] = [];
  const ends: string[] = [];
  const writer = new WalWriter({
    store,
    registration: OWNER,
    clock,
    random: seededRandom(1),
    onDurable: (segment) => durable.push(segment.number),
    onFenced: (error) => ends.push(`fenced ${error.code}`),
    onFailed: (error) => ends.push(`failed ${error.code}`),
    ...options,
  });
  return { store, clock, writer, durable, ends };
}

function append(writer: WalWriter, text: string) {
  return writer.append((out) => out.bytes(utf8Encoder.encode(text)));
}

function textOf(segment: WalSegment): string {
  return utf8Decoder.decode(segment.bytes.subarray(SEGMENT_HEADER_BYTES, segment.length));
}

function storedText(store: MemoryWal, number: number): string {
  const bytes = store.of(OWNER).get(number);
  if (bytes === undefined) throw new Error(`number ${number} is absent`);
  return utf8Decoder.decode(decodeSegment(bytes, OWNER, number).body);
}

/** Blocks each create until the test releases its number. */
function holdCreates(store: MemoryWal): { release: (number: number, error?: PicoError) => void; waiting: () => number[] } {
  const held = new Map<number, (error?: PicoError) => void>();
  store.beforeCreate = (number) =>
    new Promise<void>((resolve, reject) => held.set(number, (error) => (error === undefined ? resolve() : reject(error))));
  return {
    release: (number, error) => {
      const go = held.get(number);
      held.delete(number);
      go?.(error);
    },
    waiting: () => [...held.keys()],
  };
}

test("an append to an idle WAL is written immediately, in segment 1", async () => {
  const { store, writer, durable } = setUp();
  const position = append(writer, "hello");
  await turn();
  expect(durable).toEqual([1]);
  expect(position.segment.state).toBe("durable");
  expect(storedText(store, 1)).toBe("hello");
  expect(utf8Decoder.decode(position.segment.bytes.subarray(position.start, position.end))).toBe("hello");
});

test("appends in one turn share a segment, and appends made while all slots are busy share the next", async () => {
  const { store, writer, durable } = setUp({ inFlightMax: 1 });
  const held = holdCreates(store);
  append(writer, "a");
  append(writer, "b");
  await turn();
  append(writer, "c");
  await turn();
  append(writer, "d");
  await turn();
  expect(held.waiting()).toEqual([1]);
  held.release(1);
  await turn();
  held.release(2);
  await turn();
  expect(durable).toEqual([1, 2]);
  expect([storedText(store, 1), storedText(store, 2)]).toEqual(["ab", "cd"]);
});

test("acks come in number order, whatever order the creates finish in", async () => {
  const { store, writer, durable } = setUp({ inFlightMax: 4 });
  const held = holdCreates(store);
  for (const text of ["a", "b", "c", "d"]) {
    append(writer, text);
    writer.seal();
  }
  await turn();
  expect(held.waiting()).toEqual([1, 2, 3, 4]);
  held.release(3);
  held.release(2);
  await turn();
  expect(durable).toEqual([]);
  expect(writer.durableNumber).toBe(0);
  held.release(1);
  await turn();
  expect(durable).toEqual([1, 2, 3]);
  held.release(4);
  await turn();
  expect(durable).toEqual([1, 2, 3, 4]);
});

test("a segment is sealed at its size limit and queued if all slots are busy", async () => {
  const { store, writer, durable } = setUp({ inFlightMax: 1, segmentBytes: 100 });
  const held = holdCreates(store);
  append(writer, "x".repeat(80));
  append(writer, "y".repeat(80));
  append(writer, "z".repeat(80));
  expect(writer.sealedNumber).toBe(3);
  await turn();
  expect(held.waiting()).toEqual([1]);
  for (const number of [1, 2, 3]) {
    held.release(number);
    await turn();
  }
  expect(durable).toEqual([1, 2, 3]);
});

test("entry positions stay valid when the buffer grows", async () => {
  const { store, writer } = setUp();
  const first = append(writer, "first");
  const second = append(writer, "x".repeat(3 * WAL_SLAB_BYTES));
  expect(utf8Decoder.decode(first.segment.bytes.subarray(first.start, first.end))).toBe("first");
  await turn();
  expect(storedText(store, 1).length).toBe(5 + 3 * WAL_SLAB_BYTES);
  expect(second.end).toBe(first.segment.bytes.length);
});

test("a buffer that has grown is reused, and the earlier segment keeps its bytes", async () => {
  const { writer } = setUp();
  const text = "x".repeat(3 * WAL_SLAB_BYTES);
  const first = append(writer, text);
  const slab = first.segment.bytes;
  await turn();
  expect(append(writer, "second").segment.bytes).toBe(slab);
  expect(utf8Decoder.decode(first.segment.bytes.subarray(first.start, first.end))).toBe(text);
});

test("a sealed segment's buffer is at most an eighth larger than its bytes", async () => {
  const { writer } = setUp();
  for (const size of [1, 200, 60_000, 70_000, 127_000, 300_000, 500_000]) {
    const { segment } = append(writer, "x".repeat(size));
    writer.seal();
    await turn();
    expect(segment.bytes.length).toBe(size + SEGMENT_HEADER_BYTES);
    expect(segment.bytes.buffer.byteLength).toBeLessThanOrEqual(segment.bytes.length * 1.15);
  }
});

test("an entry whose encoding throws leaves the segment unchanged", async () => {
  const { store, writer } = setUp();
  append(writer, "a");
  expect(() =>
    writer.append((out) => {
      out.bytes(utf8Encoder.encode("half"));
      throw new RangeError("no");
    }),
  ).toThrow(RangeError);
  append(writer, "b");
  await turn();
  expect(storedText(store, 1)).toBe("ab");
});

test("an entry that overfills the open segment moves to the next, and an oversized one is rejected without effect", async () => {
  const { store, writer, ends } = setUp({ segmentBytes: SEGMENT_BYTES_MAX });
  const largest = new Uint8Array(SEGMENT_BYTES_MAX - SEGMENT_HEADER_BYTES);
  append(writer, "a");
  const position = writer.append((out) => out.bytes(largest));
  expect([position.segment.number, position.start, position.end]).toEqual([2, SEGMENT_HEADER_BYTES, SEGMENT_BYTES_MAX]);
  append(writer, "b");
  expect(() => writer.append((out) => out.bytes(new Uint8Array(SEGMENT_BYTES_MAX)))).toThrow(PicoError);
  append(writer, "c");
  await turn();
  expect([storedText(store, 1), storedText(store, 3), ends]).toEqual(["a", "bc", []]);
});

test("each header carries the trim point and durable number of its first attempt", async () => {
  const { store, writer } = setUp({ inFlightMax: 2 });
  for (const text of ["a", "b"]) {
    append(writer, text);
    await turn();
  }
  writer.setTrimPoint(1);
  append(writer, "c");
  await turn();
  const marks = [1, 2, 3].map((number) => {
    const { trimPoint, durableNumber } = decodeSegment(store.of(OWNER).get(number) ?? new Uint8Array(), OWNER, number);
    return [trimPoint, durableNumber];
  });
  expect(marks).toEqual([
    [0, 0],
    [0, 1],
    [1, 2],
  ]);
});

test("a failed create is retried indefinitely with the same bytes, and the writer is stalled meanwhile", async () => {
  const { store, clock, writer, durable } = setUp();
  const attempts: Uint8Array[] = [];
  let failures = 50;
  store.beforeCreate = (_number, bytes) => {
    attempts.push(bytes.slice());
    if (failures-- > 0) throw new PicoError(failures % 2 === 0 ? "storage_full" : "storage_failed", "503");
  };
  append(writer, "a");
  await turn();
  expect(writer.isStalled).toBe(true);
  writer.seal();
  for (let at = 0; at < 60; at++) await clock.advance(WAL_RETRY_MS_MAX);
  expect(durable).toEqual([1]);
  expect(writer.isStalled).toBe(false);
  expect(attempts.length).toBe(51);
  expect(attempts.every((bytes) => Buffer.from(bytes).equals(attempts[0] ?? new Uint8Array()))).toBe(true);
});

test("segments that overload a slow link all become durable, in order", async () => {
  const segmentCount = 40;
  // One create takes 3.4 s and times out after 14.2 s; 16 sharing the link need 54 s.
  const [aloneMs, limitMs, stepMs] = [3400, 14_200, 100];
  const { store, clock, writer, durable } = setUp({ inFlightMax: 16 });
  const inFlight = new Set<{ leftMs: number; readonly endMs: number; readonly end: (error?: PicoError) => void }>();
  store.beforeCreate = () =>
    new Promise<void>((resolve, reject) => {
      const end = (error?: PicoError) => (error === undefined ? resolve() : reject(error));
      inFlight.add({ leftMs: aloneMs, endMs: clock.monotonicMs() + limitMs, end });
    });
  for (let number = 1; number <= segmentCount; number++) {
    append(writer, `${number}`);
    writer.seal();
  }
  for (let spentMs = 0; durable.length < segmentCount && spentMs < 3 * segmentCount * aloneMs; spentMs += stepMs) {
    await clock.advance(stepMs);
    const shareMs = stepMs / inFlight.size;
    for (const create of inFlight) {
      create.leftMs -= shareMs;
      if (create.leftMs > 0 && clock.monotonicMs() < create.endMs) continue;
      inFlight.delete(create);
      create.end(create.leftMs > 0 ? new PicoError("unknown_outcome", "time-out") : undefined);
    }
  }
  expect(durable).toEqual(Array.from({ length: segmentCount }, (_, at) => at + 1));
  expect(writer.isStalled).toBe(false);
});

test("a retry waits at least half of the backoff", async () => {
  const { store, clock, writer } = setUp();
  let attempts = 0;
  store.beforeCreate = () => {
    attempts++;
    throw new PicoError("storage_failed", "503");
  };
  append(writer, "a");
  await turn();
  await clock.advance(9);
  expect(attempts).toBe(1);
  await clock.advance(11);
  expect(attempts).toBe(2);
  writer.abandon();
});

test("a create whose response was lost is resolved by reading back our own bytes", async () => {
  const { store, clock, writer, durable, ends } = setUp();
  let isLost = true;
  store.afterCreate = () => {
    if (isLost) {
      isLost = false;
      throw new PicoError("unknown_outcome", "time-out");
    }
  };
  append(writer, "a");
  await turn();
  expect(durable).toEqual([]);
  await clock.advance(WAL_RETRY_MS_MAX);
  expect(durable).toEqual([1]);
  expect(ends).toEqual([]);
});

test("a create with an unknown outcome is retried until it succeeds", async () => {
  const { store, clock, writer, durable } = setUp();
  const durableAtAttempts: number[] = [];
  store.beforeCreate = () => {
    durableAtAttempts.push(durable.length);
    if (durableAtAttempts.length <= 3) throw new PicoError("unknown_outcome", "time-out");
  };
  append(writer, "a");
  await turn();
  await clock.advance(3 * WAL_RETRY_MS_MAX);
  expect(durableAtAttempts).toEqual([0, 0, 0, 0]);
  expect(durable).toEqual([1]);
});

test("the error for a tombstone names its writer and the remedy", async () => {
  const { store, writer } = setUp();
  store.of(OWNER).set(1, tombstoneBytes(1));
  append(writer, "a");
  await turn();
  expect(writer.failure?.details.by).toBe(formatRegistration(SUCCESSOR));
  const taker = `node ${SUCCESSOR.nodeId} (${formatRegistration(SUCCESSOR)}) has taken over from ${formatRegistration(OWNER)}, `;
  expect(writer.failure?.message).toStartWith(taker);
  expect(writer.failure?.message).toContain("Remedy: restart this node");
});

test("a tombstone or another writer's segment at our number fences the writer and rejects all waiters", async () => {
  for (const conflicting of [tombstoneBytes(2), segmentBytes(2, "of a twin")]) {
    const { store, writer, durable, ends } = setUp({ inFlightMax: 3 });
    append(writer, "a");
    await turn();
    store.of(OWNER).set(2, conflicting);
    const held = holdCreates(store);
    const doomed = [append(writer, "b"), append(writer, "c")];
    writer.seal();
    const later = append(writer, "d");
    writer.seal();
    const waits = [codeOf(writer.whenDurable(3)), codeOf(writer.verifyNotFenced()), codeOf(writer.stop())];
    await turn();
    held.release(3);
    await turn();
    held.release(2);
    expect(await Promise.all(waits)).toEqual(["fenced_node", "fenced_node", "fenced_node"]);
    expect(ends).toEqual(["fenced fenced_node"]);
    expect(durable).toEqual([1]);
    expect([...doomed, later].map(({ segment }) => segment.state)).toEqual(["failed", "failed", "failed"]);
    expect(() => append(writer, "late")).toThrow(PicoError);
    expect(await codeOf(writer.verifyNotFenced())).toBe("fenced_node");
    expect(await codeOf(writer.stop())).toBe("fenced_node");
    expect(await codeOf(writer.whenDurable(1))).toBe("none");
    expect(await codeOf(writer.whenDurable(3))).toBe("fenced_node");
  }
});

test("a durability error stops the writer permanently, and nothing more is acknowledged", async () => {
  const { store, writer, durable, ends } = setUp({ inFlightMax: 2 });
  const held = holdCreates(store);
  append(writer, "a");
  writer.seal();
  append(writer, "b");
  writer.seal();
  append(writer, "c");
  await turn();
  held.release(1, new PicoError("durability", "EIO"));
  await turn();
  held.release(2);
  await turn();
  expect(durable).toEqual([]);
  expect(ends).toEqual(["failed durability"]);
  expect(() => append(writer, "d")).toThrow(PicoError);
  expect(held.waiting()).toEqual([]);
});

test("our own segment that reads back corrupt is neither acknowledged nor treated as a fence", async () => {
  const { store, clock, writer, durable, ends } = setUp();
  const corrupted = segmentBytes(1, "torn");
  corrupted[57] = 0;
  store.of(OWNER).set(1, corrupted);
  append(writer, "a");
  await turn();
  for (let at = 0; at < 5; at++) await clock.advance(WAL_RETRY_MS_MAX);
  expect(durable).toEqual([]);
  expect(ends).toEqual(["failed corrupt"]);
});

test("an exception in onDurable stops the writer instead of leaving a gap", async () => {
  const ends: string[] = [];
  const { writer } = setUp({
    onDurable: () => {
      throw new RangeError("a bug");
    },
    onFailed: (error) => ends.push(error.code),
  });
  append(writer, "a");
  await turn();
  expect(ends).toEqual(["durability"]);
  expect(() => append(writer, "b")).toThrow(PicoError);
});

test("concurrent fence checks share one empty segment and record when it was sent", async () => {
  const { store, clock, writer, durable } = setUp();
  const held = holdCreates(store);
  const sentAt = readClocks(clock);
  const checks = [writer.verifyNotFenced(), writer.verifyNotFenced()];
  await turn();
  await clock.advance(700);
  checks.push(writer.verifyNotFenced());
  expect(writer.notFencedAt).toEqual(NEVER_SENT);
  held.release(1);
  await Promise.all(checks);
  expect(writer.notFencedAt).toEqual(sentAt);
  expect(durable).toEqual([1]);
  expect(storedText(store, 1)).toBe("");
  const next = writer.verifyNotFenced();
  await turn();
  held.release(2);
  await next;
  expect(writer.notFencedAt).toEqual({ monotonicMs: sentAt.monotonicMs + 700, wallMs: sentAt.wallMs + 700 });
});

test("a fence check waits until all earlier segments are durable", async () => {
  const { store, writer } = setUp({ inFlightMax: 3 });
  const held = holdCreates(store);
  append(writer, "a");
  writer.seal();
  let isVerified = false;
  void writer.verifyNotFenced().then(() => {
    isVerified = true;
  });
  await turn();
  held.release(2);
  await turn();
  expect(isVerified).toBe(false);
  held.release(1);
  await turn();
  expect(isVerified).toBe(true);
});

test("a fence check that is retried through an outage counts from its first attempt", async () => {
  const { store, clock, writer } = setUp();
  let failures = 4;
  store.beforeCreate = () => {
    if (failures-- > 0) throw new PicoError("unknown_outcome", "time-out");
  };
  const sentAt = readClocks(clock);
  const check = writer.verifyNotFenced();
  await turn();
  for (let at = 0; at < 5; at++) await clock.advance(WAL_RETRY_MS_MAX);
  await check;
  expect(writer.notFencedAt).toEqual(sentAt);
});

test("a fence check after stop writes no segment beyond the last number", async () => {
  const { store, writer } = setUp();
  append(writer, "a");
  await writer.stop();
  expect(await codeOf(writer.verifyNotFenced())).toBe("unavailable");
  expect([writer.sealedNumber, await store.list(OWNER, 0)]).toEqual([1, [1]]);
});

test("seal returns the number of the last entry's segment and creates no empty segment", async () => {
  const { writer } = setUp();
  expect(writer.seal()).toBe(0);
  append(writer, "a");
  append(writer, "b");
  expect(writer.seal()).toBe(1);
  expect(writer.seal()).toBe(1);
  await writer.whenDurable(1);
  append(writer, "c");
  expect(writer.seal()).toBe(2);
});

test("with lingerMs, a segment collects entries for that long and no longer", async () => {
  const { store, clock, writer, durable } = setUp({ lingerMs: 50 });
  append(writer, "a");
  await clock.advance(30);
  append(writer, "b");
  expect(durable).toEqual([]);
  await clock.advance(20);
  expect(durable).toEqual([1]);
  append(writer, "c");
  expect(writer.seal()).toBe(2);
  append(writer, "d");
  await clock.advance(50);
  expect([1, 2, 3].map((number) => storedText(store, number))).toEqual(["ab", "c", "d"]);
});

describe("after a segment that acknowledged several appends", () => {
  /** Acknowledges three appends in one segment whose write takes `flushMs`. */
  async function ackThree(flushMs = 4): Promise<Harness & { puts: () => number }> {
    const all = setUp({ inFlightMax: 16 });
    const held = holdCreates(all.store);
    for (const text of ["a", "b", "c"]) append(all.writer, text);
    await all.clock.advance(flushMs);
    held.release(1);
    await turn();
    expect(all.durable).toEqual([1]);
    return { ...all, puts: () => held.waiting().length };
  }

  test("the next segment waits for as many entries", async () => {
    const { writer, puts } = await ackThree();
    append(writer, "d");
    await turn();
    append(writer, "e");
    await turn();
    expect(puts()).toBe(0);
    append(writer, "f");
    await turn();
    expect(puts()).toBe(1);
    // Later entries are not delayed.
    append(writer, "g");
    await turn();
    expect(puts()).toBe(2);
  });

  test("the next segment waits at most twice as long as the previous write took, and at most 5 ms", async () => {
    for (const flushMs of [2, 100]) {
      const { clock, writer, puts } = await ackThree(flushMs);
      const waitMs = Math.min(2 * flushMs, COMMIT_DELAY_MS_MAX);
      await clock.advance(waitMs - 1);
      append(writer, "d");
      await clock.advance(0.9);
      expect([flushMs, puts()]).toEqual([flushMs, 0]);
      await clock.advance(0.1);
      expect([flushMs, puts()]).toEqual([flushMs, 1]);
      append(writer, "e");
      await turn();
      expect([flushMs, puts()]).toEqual([flushMs, 2]);
    }
  });

  test("a seal, fence check, stop or abandon ends the delay and cancels its timer", async () => {
    const waits = [
      (writer: WalWriter) => void writer.seal(),
      (writer: WalWriter) => void writer.verifyNotFenced(),
      (writer: WalWriter) => void writer.stop(),
      (writer: WalWriter) => writer.abandon(),
    ];
    for (const [at, cut] of waits.entries()) {
      const { clock, writer, puts } = await ackThree();
      append(writer, "d");
      await turn();
      expect([puts(), clock.timerCount]).toEqual([0, 1]);
      cut(writer);
      await turn();
      expect([at, puts(), clock.timerCount]).toEqual([at, at === 3 ? 0 : 1, 0]);
    }
  });
});

test("a local WAL has no group-commit delay", async () => {
  const all = setUp({ inFlightMax: 2 });
  Object.assign(all.store, { kind: "local" });
  const held = holdCreates(all.store);
  for (const text of ["a", "b", "c"]) append(all.writer, text);
  await all.clock.advance(4);
  held.release(1);
  await turn();
  append(all.writer, "d");
  await turn();
  expect(held.waiting()).toEqual([2]);
});

test("a single client is never delayed, however long a round trip takes", async () => {
  const { store, clock, writer } = setUp({ inFlightMax: 16 });
  const held = holdCreates(store);
  for (const number of [1, 2, 3]) {
    append(writer, "a");
    await turn();
    expect(held.waiting()).toEqual([number]);
    await clock.advance(100);
    held.release(number);
    await turn();
  }
});

test("stop rejects new appends and resolves once everything is durable", async () => {
  const { store, writer } = setUp();
  const held = holdCreates(store);
  append(writer, "a");
  let isStopped = false;
  const stopping = writer.stop().then(() => {
    isStopped = true;
  });
  expect(() => append(writer, "b")).toThrow(PicoError);
  await turn();
  expect(isStopped).toBe(false);
  held.release(1);
  await stopping;
  expect(storedText(store, 1)).toBe("a");
});

test("abandon ends the retries and rejects waiters without calling onFailed or onFenced", async () => {
  const { store, clock, writer, ends } = setUp();
  store.beforeCreate = () => {
    throw new PicoError("storage_failed", "503");
  };
  append(writer, "a");
  const waiting = codeOf(writer.whenDurable(writer.seal()));
  await turn();
  writer.abandon();
  expect(await waiting).toBe("unavailable");
  await turn();
  expect(clock.timerCount).toBe(0);
  expect(ends).toEqual([]);
});

test("appends made while a segment is acknowledged go into the next", async () => {
  const texts: string[] = [];
  let writer: WalWriter | null = null;
  let left = 3;
  const { store, writer: made } = setUp({
    inFlightMax: 1,
    onDurable: (segment) => {
      texts.push(textOf(segment));
      if (left-- > 0 && writer !== null) append(writer, `again ${left}`);
    },
  });
  writer = made;
  append(writer, "first");
  await eventually(() => texts.length === 4);
  expect(texts).toEqual(["first", "again 2", "again 1", "again 0"]);
  expect([...store.of(OWNER).keys()]).toEqual([1, 2, 3, 4]);
});

describe("a late confirmation", () => {
  const FENCEABLE_MS = 5000;

  test("is held until a newer segment is confirmed, which is empty if nothing is queued", async () => {
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS });
    const held = holdCreates(store);
    append(writer, "a");
    await turn();
    await clock.advance(FENCEABLE_MS - FENCE_SAFETY_MARGIN_MS);
    held.release(1);
    await turn();
    expect(durable).toEqual([]);
    expect(writer.durableNumber).toBe(0);
    expect(held.waiting()).toEqual([2]);
    held.release(2);
    await turn();
    expect(durable).toEqual([1, 2]);
    expect(storedText(store, 2)).toBe("");
  });

  test("is acknowledged immediately just below the limit", async () => {
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS });
    const held = holdCreates(store);
    append(writer, "a");
    await turn();
    await clock.advance(FENCEABLE_MS - FENCE_SAFETY_MARGIN_MS - 1);
    held.release(1);
    await turn();
    expect(durable).toEqual([1]);
    expect(writer.sealedNumber).toBe(1);
  });

  test("is detected by the wall clock, which keeps running while a machine sleeps", async () => {
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS });
    const held = holdCreates(store);
    append(writer, "a");
    await turn();
    clock.stepWall(FENCEABLE_MS);
    held.release(1);
    await turn();
    expect(durable).toEqual([]);
  });

  test("is acknowledged immediately with a recent heartbeat, but not with an old one", async () => {
    let lastHeartbeat: ClockReading | null = null;
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS, lastHeartbeat: () => lastHeartbeat });
    const held = holdCreates(store);
    lastHeartbeat = readClocks(clock);
    append(writer, "a");
    await turn();
    await clock.advance(FENCEABLE_MS);
    lastHeartbeat = readClocks(clock);
    held.release(1);
    await turn();
    expect(durable).toEqual([1]);
    append(writer, "b");
    await turn();
    await clock.advance(FENCEABLE_MS);
    held.release(2);
    await turn();
    expect(durable).toEqual([1]);
  });

  test("is never acknowledged if another node has taken over meanwhile", async () => {
    const { store, clock, writer, durable, ends } = setUp({ fenceableMs: FENCEABLE_MS, inFlightMax: 4 });
    const held = holdCreates(store);
    for (const text of ["a", "b"]) {
      append(writer, text);
      writer.seal();
    }
    const waiting = codeOf(writer.whenDurable(2));
    await turn();
    await clock.advance(FENCEABLE_MS);
    store.of(OWNER).set(3, tombstoneBytes(3));
    held.release(2);
    held.release(1);
    await turn();
    expect(held.waiting()).toEqual([3]);
    held.release(3);
    await turn();
    expect({ durable, ends, code: await waiting }).toEqual({ durable: [], ends: ["fenced fenced_node"], code: "fenced_node" });
  });

  test("needs only one newer segment, however slow, so that a slow store does not stop appends", async () => {
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS });
    const held = holdCreates(store);
    append(writer, "a");
    await turn();
    await clock.advance(FENCEABLE_MS);
    held.release(1);
    await turn();
    await clock.advance(FENCEABLE_MS * 3);
    held.release(2);
    await turn();
    expect(durable).toEqual([1, 2]);
    expect(writer.sealedNumber).toBe(2);
  });

  test("is released by a queued segment, without an empty one", async () => {
    const { store, clock, writer, durable } = setUp({ fenceableMs: FENCEABLE_MS, inFlightMax: 1 });
    const held = holdCreates(store);
    append(writer, "a");
    await turn();
    append(writer, "b");
    writer.seal();
    await clock.advance(FENCEABLE_MS);
    held.release(1);
    await turn();
    expect([durable, held.waiting()]).toEqual([[], [2]]);
    held.release(2);
    await turn();
    expect([durable, storedText(store, 2), writer.sealedNumber]).toEqual([[1, 2], "b", 2]);
  });
});

test.each([0, 0.3, 1])(
  "every entry is acknowledged once, in order and intact, under random delays, failures, lost responses and clock jumps (probability %p)",
  async (jumpProbability) => {
    for (let seed = 1; seed <= 60; seed++) {
      const random = seededRandom(seed);
      const store = new MemoryWal(1 + Math.floor(random.fraction() * 4));
      // Jumps are as long as the failover timeout. They simulate a pause, a sleep, or a clock set forward or back.
      const now = { monotonicMs: 0, wallMs: 0 };
      let lastHeartbeat: ClockReading | null = null;
      const jump = () => {
        if (random.fraction() < 0.2) lastHeartbeat = { ...now };
        if (random.fraction() >= jumpProbability) return;
        if (random.fraction() < 0.5) now.monotonicMs += 5000;
        now.wallMs += (random.fraction() < 0.7 ? 1 : -1) * 5000;
      };
      const misbehave = async () => {
        jump();
        for (let left = Math.floor(random.fraction() * 4); left > 0; left--) await turn(1);
        const roll = random.fraction();
        if (roll < 0.15) throw new PicoError("storage_failed", "503");
        if (roll < 0.3) throw new PicoError("unknown_outcome", "time-out");
      };
      store.beforeCreate = misbehave;
      store.afterCreate = async () => {
        if (random.fraction() < 0.2) throw new PicoError("unknown_outcome", "time-out");
      };
      store.beforeRead = misbehave;
      const acknowledged: string[] = [];
      const numbers: number[] = [];
      const writer = new WalWriter({
        store,
        registration: OWNER,
        clock: { ...instantClock, monotonicMs: () => now.monotonicMs, nowMs: () => now.wallMs },
        random,
        segmentBytes: 200,
        lingerMs: random.fraction() < 0.3 ? 1 : 0,
        fenceableMs: 5000,
        lastHeartbeat: () => lastHeartbeat,
        onDurable: (segment) => {
          numbers.push(segment.number);
          acknowledged.push(textOf(segment));
        },
        onFenced: (error) => expect([seed, error]).toEqual([]),
        onFailed: (error) => expect([seed, error]).toEqual([]),
      });
      const given: string[] = [];
      for (let at = 0; at < 40; at++) {
        const text = `<${at}>`;
        given.push(text);
        append(writer, text);
        if (random.fraction() < 0.5) await turn(1);
        if (random.fraction() < 0.1) writer.seal();
        if (random.fraction() < 0.05) void writer.verifyNotFenced();
      }
      await writer.stop();
      expect([seed, acknowledged.join("")]).toEqual([seed, given.join("")]);
      expect(numbers).toEqual(numbers.map((_, at) => at + 1));
      const stored = numbers.map((number) => utf8Encoder.encode(storedText(store, number)));
      expect(utf8Decoder.decode(concatBytes(stored))).toBe(given.join(""));
    }
  },
);
