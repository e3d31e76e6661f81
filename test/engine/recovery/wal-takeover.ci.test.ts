import { expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { inspectWal, startPrefetch, type TakenWal, type TakeoverOptions, takeOverWal } from "../../../src/engine/recovery/wal-takeover.ts";
import { decodeSegment, isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { WalWriter } from "../../../src/engine/wal/writer.ts";
import { utf8Decoder, utf8Encoder } from "../../../src/lib/bytes.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { MemoryDirectory } from "../wal/stores/memory-directory.ts";
import {
  codeOf,
  instantClock,
  MemoryWal,
  OWNER,
  SUCCESSOR,
  seededRandom,
  segmentBytes,
  tombstoneBytes,
  turn,
} from "../wal/wal-fixtures.ts";

function takeover(store: MemoryWal | LocalDiskWal, position = 0, takenBy: RegistrationName = SUCCESSOR, seed = 1) {
  const options: TakeoverOptions & { takenBy: RegistrationName } = {
    store,
    clock: instantClock,
    random: seededRandom(seed),
    registration: OWNER,
    position,
    takenBy,
  };
  return options;
}

async function bodies(taken: TakenWal): Promise<string[]> {
  const texts: string[] = [];
  for await (const { number, segment } of taken.segments()) texts.push(`${number}:${utf8Decoder.decode(segment.body)}`);
  return texts;
}

/** Builds a WAL with these numbers. `marks` gives each segment's durable number and trim point, which default to 0. */
function filled(
  numbers: readonly number[],
  marks: { durable?: (number: number) => number; trim?: (number: number) => number } = {},
): MemoryWal {
  const store = new MemoryWal();
  for (const number of numbers) {
    const durableNumber = marks.durable?.(number) ?? 0;
    const trimPoint = marks.trim?.(number) ?? 0;
    store.of(OWNER).set(number, segmentBytes(number, `b${number}`, { durableNumber, trimPoint }));
  }
  return store;
}

function flipBit(store: MemoryWal, number: number): void {
  const bytes = store.of(OWNER).get(number);
  if (bytes !== undefined) bytes[57] = (bytes[57] ?? 0) ^ 1;
}

function tombstones(store: MemoryWal): number[] {
  return [...store.of(OWNER)].filter(([, bytes]) => isTombstone(bytes)).map(([number]) => number);
}

test("an empty WAL ends at its position, with a tombstone at the next number", async () => {
  const store = new MemoryWal();
  const taken = await takeOverWal(takeover(store));
  expect([taken.lastNumber, taken.isFenced, await bodies(taken)]).toEqual([0, true, []]);
  expect(tombstones(store)).toEqual([1]);
  const later = filled([1, 2, 3]);
  expect((await takeOverWal(takeover(later, 3))).lastNumber).toBe(3);
  expect(tombstones(later)).toEqual([4]);
});

test("segments above the position are replayed in order, and the tombstone follows the last", async () => {
  const store = filled([3, 4, 5, 6], { durable: (number) => number - 1, trim: () => 2 });
  const taken = await takeOverWal(takeover(store, 3));
  expect(taken.lastNumber).toBe(6);
  expect(await bodies(taken)).toEqual(["4:b4", "5:b5", "6:b6"]);
  expect(tombstones(store)).toEqual([7]);
  const tombstone = decodeSegment(store.of(OWNER).get(7) ?? new Uint8Array(), OWNER, 7);
  expect(tombstone).toMatchObject({ tombstoneBy: SUCCESSOR, trimPoint: 3, durableNumber: 6 });
});

test("a second takeover finds the same end, whatever was written above it since", async () => {
  const store = filled([1, 2]);
  const first = await takeOverWal(takeover(store));
  store.of(OWNER).set(4, segmentBytes(4, "void"));
  const second = await takeOverWal(takeover(store, 0, { nodeId: 9, nodeEpoch: 1 }));
  expect([first.lastNumber, second.lastNumber]).toEqual([2, 2]);
  expect(await bodies(second)).toEqual(await bodies(first));
  expect(tombstones(store)).toEqual([3]);
});

test("a gap ends the log, and nothing above it is replayed", async () => {
  const store = filled([1, 2, 4, 5], { durable: () => 0 });
  const taken = await takeOverWal(takeover(store));
  expect(await bodies(taken)).toEqual(["1:b1", "2:b2"]);
  expect(tombstones(store)).toEqual([3]);
});

test("any subset of trimmed segments may be gone below the position", async () => {
  for (let subset = 0; subset < 32; subset++) {
    const numbers = [1, 2, 3, 4, 5].filter((number) => subset & (1 << (number - 1)));
    const store = filled([...numbers, 6, 7, 8], { durable: (number) => number - 1, trim: (number) => (number > 5 ? 5 : 0) });
    const taken = await takeOverWal(takeover(store, 5));
    expect(await bodies(taken)).toEqual(["6:b6", "7:b7", "8:b8"]);
  }
});

test("a missing or corrupt segment that was durable or trimmed fails the takeover before anything is written", async () => {
  const cases: { store: MemoryWal; number: number }[] = [
    { store: filled([1, 3], { durable: (number) => (number === 3 ? 2 : 0) }), number: 2 },
    { store: filled([1, 2, 5], { durable: (number) => (number === 5 ? 3 : 0) }), number: 3 },
    { store: filled([4, 5], { trim: () => 3 }), number: 1 },
    { store: filled([1, 2, 3], { durable: (number) => number - 1 }), number: 2 },
  ];
  const bad = cases[3]?.store;
  if (bad !== undefined) flipBit(bad, 2);
  for (const { store, number } of cases) {
    const before = store.of(OWNER).size;
    const failure = await takeOverWal(takeover(store)).catch((error: unknown) => error);
    expect(failure).toMatchObject({ code: "corrupt", details: { number } });
    expect(await codeOf(inspectWal(takeover(store)))).toBe("corrupt");
    expect([store.of(OWNER).size, tombstones(store)]).toEqual([before, []]);
  }
});

test("a durable segment missed between two pages of a listing is found by a second scan", async () => {
  const store = filled([1, 2, 3], { durable: (number) => number - 1 });
  const list = store.list.bind(store);
  let lists = 0;
  store.list = async (...args) => (await list(...args)).filter((number) => ++lists > 3 || number !== 2);
  const taken = await takeOverWal(takeover(store));
  expect(await bodies(taken)).toEqual(["1:b1", "2:b2", "3:b3"]);
});

test("a log that ends below the number in its writer's last heartbeat is corrupt", async () => {
  const store = filled([3, 4]);
  const takeOverWith = (reportedNumber: number) => takeOverWal({ ...takeover(store, 2), reportedNumber });
  for (const reportedNumber of [5, 9]) {
    expect(await takeOverWith(reportedNumber).catch((error: unknown) => error)).toMatchObject({
      code: "corrupt",
      message: expect.stringContaining("older than the database"),
      details: { number: 5 },
    });
  }
  expect(tombstones(store)).toEqual([]);
  // Uploaded segments may be trimmed, and the writer may have continued after its last heartbeat.
  for (const reportedNumber of [1, 2, 3, 4]) expect((await takeOverWith(reportedNumber)).lastNumber).toBe(4);
});

test("with --accept-missing, the replay passes over holes and keeps the segments on both sides", async () => {
  const acceptMissing = (store: MemoryWal) => takeOverWal({ ...takeover(store, 1), reportedNumber: null });
  const trimmed = filled([4, 6, 7], { trim: (number) => (number === 4 ? 0 : 5), durable: (number) => number - 1 });
  expect(await codeOf(takeOverWal(takeover(trimmed, 1)))).toBe("corrupt");
  for (let times = 0; times < 2; times++) {
    const taken = await acceptMissing(trimmed);
    expect([taken.lastNumber, await bodies(taken)]).toEqual([7, ["4:b4", "6:b6", "7:b7"]]);
  }
  // A recovery that the database does not know about left only its tombstone.
  const ended = new MemoryWal();
  ended.of(OWNER).set(9, tombstoneBytes(9, { trimPoint: 3, durableNumber: 8 }));
  expect(await codeOf(takeOverWal(takeover(ended, 1)))).toBe("corrupt");
  const taken = await acceptMissing(ended);
  expect([taken.lastNumber, await bodies(taken), tombstones(ended)]).toEqual([8, [], [9]]);
  for (const third of [null, new Uint8Array(100), tombstoneBytes(3)]) {
    const store = filled([2, 5, 6], { durable: (number) => number - 1 });
    if (third !== null) store.of(OWNER).set(3, third);
    expect(await codeOf(takeOverWal(takeover(store, 1)))).toBe("corrupt");
    const bridged = await acceptMissing(store);
    expect([bridged.holes, await bodies(bridged)]).toEqual([[{ firstNumber: 3, lastNumber: 4 }], ["2:b2", "5:b5", "6:b6"]]);
  }
  // Intact segments below the gap must not be discarded with it.
  const withGap = filled([2, 3]);
  withGap.of(OWNER).set(5, tombstoneBytes(5, { durableNumber: 4 }));
  expect(await bodies(await acceptMissing(withGap))).toEqual(["2:b2", "3:b3"]);
  expect([...withGap.of(OWNER).keys()]).toEqual([2, 3, 5]);
  // This segment was written while the earlier ones were being uploaded, so it has the old trim point.
  expect(await bodies(await acceptMissing(filled([6], { trim: () => 0, durable: () => 5 })))).toEqual(["6:b6"]);
});

test("a tombstone at a number that a later segment reports as durable is corruption", async () => {
  const store = filled([1, 3], { durable: (number) => (number === 3 ? 2 : 0) });
  store.of(OWNER).set(2, tombstoneBytes(2));
  expect(await codeOf(takeOverWal(takeover(store)))).toBe("corrupt");
});

test("a corrupt segment not known to be durable is a torn tail: the log ends before it, and the tombstone takes the first free number", async () => {
  const store = filled([1, 2, 3, 4], { durable: (number) => Math.min(2, number - 1) });
  flipBit(store, 3);
  const taken = await takeOverWal(takeover(store));
  expect([taken.lastNumber, await bodies(taken)]).toEqual([2, ["1:b1", "2:b2"]]);
  expect(tombstones(store)).toEqual([5]);
  // The result is the same if the torn segment later reads back intact.
  flipBit(store, 3);
  const again = await takeOverWal(takeover(store));
  expect([again.lastNumber, await bodies(again)]).toEqual([2, ["1:b1", "2:b2"]]);
});

test("a corrupt tombstone ends the log like a torn segment", async () => {
  const store = filled([1, 2]);
  store.of(OWNER).set(3, new Uint8Array(68));
  const taken = await takeOverWal(takeover(store));
  expect(taken.lastNumber).toBe(2);
  expect(tombstones(store)).toEqual([4]);
});

test("a single bad read is retried, not treated as corruption", async () => {
  const store = filled([1, 2, 3], { durable: (number) => number - 1 });
  const read = store.read.bind(store);
  let reads = 0;
  store.read = async (registration, number) => {
    const bytes = await read(registration, number);
    if (++reads === 2 && bytes !== null) bytes[57] = 0;
    return bytes;
  };
  expect((await takeOverWal(takeover(store))).lastNumber).toBe(3);
});

test("a segment from a newer release stops the takeover before anything is written", async () => {
  const store = filled([1]);
  const newer = await Bun.file(`${import.meta.dir}/../wal/golden/wal-segment-newer-version.bin`).bytes();
  store.of(OWNER).set(2, newer);
  expect(await codeOf(takeOverWal(takeover(store)))).toBe("incompatible");
  expect(store.of(OWNER).size).toBe(2);
});

test("inspectWal returns what would be replayed and writes nothing", async () => {
  const store = filled([1, 2, 4]);
  store.beforeCreate = () => {
    throw new Error("nothing may be written");
  };
  const seen = await inspectWal(takeover(store));
  expect([seen.lastNumber, seen.isFenced, await bodies(seen)]).toEqual([2, false, ["1:b1", "2:b2"]]);
  store.of(OWNER).set(3, tombstoneBytes(3));
  expect((await inspectWal(takeover(store))).isFenced).toBe(true);
});

test("a segment that changes between scan and replay is an error, not a shorter log", async () => {
  const store = filled([1, 2, 3]);
  const taken = await takeOverWal(takeover(store));
  expect(await bodies(taken)).toEqual(["1:b1", "2:b2", "3:b3"]);
  store.of(OWNER).set(2, segmentBytes(2, "another"));
  expect(await codeOf(bodies(taken))).toBe("corrupt");
  store.of(OWNER).delete(2);
  expect(await codeOf(bodies(taken))).toBe("corrupt");
});

test("a takeover succeeds although 30% of store calls fail and responses are lost", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = seededRandom(seed);
    const store = filled(
      Array.from({ length: 60 }, (_, at) => at + 1),
      { durable: (number) => number - 1 },
    );
    const misbehave = () => {
      if (random.fraction() < 0.3) throw new PicoError("storage_failed", "503");
    };
    store.beforeList = misbehave;
    store.beforeRead = misbehave;
    store.beforeCreate = misbehave;
    store.afterCreate = () => {
      if (random.fraction() < 0.5) throw new PicoError("unknown_outcome", "time-out");
    };
    const taken = await takeOverWal(takeover(store, 0, SUCCESSOR, seed));
    expect([seed, taken.lastNumber, (await bodies(taken)).length]).toEqual([seed, 60, 60]);
  }
});

test("a takeover fails with the store's error if the store keeps failing", async () => {
  const store = filled([1]);
  store.beforeList = () => {
    throw new PicoError("storage_failed", "503");
  };
  expect(await codeOf(takeOverWal(takeover(store)))).toBe("storage_failed");
});

/** Returns the peak number of concurrent reads, ignoring the first group, which starts before segment sizes are known. */
async function peakReads(store: MemoryWal): Promise<number> {
  let inFlight = 0;
  let peak = 0;
  let begun = 0;
  store.beforeRead = async () => {
    inFlight += 1;
    if (++begun > 8) peak = Math.max(peak, inFlight);
    await turn(1);
    inFlight -= 1;
  };
  await takeOverWal(takeover(store));
  return peak;
}

test("a takeover reads many small segments concurrently, but few large ones", async () => {
  expect(await peakReads(filled(Array.from({ length: 100 }, (_, at) => at + 1)))).toBe(32);
  const large = new MemoryWal();
  const body = new Uint8Array(13 << 20);
  for (let number = 1; number <= 14; number++) large.of(OWNER).set(number, segmentBytes(number, body));
  expect(await peakReads(large)).toBe(4);
});

interface Race {
  readonly acknowledged: Map<number, string>;
  readonly results: { lastNumber: number; bodies: string[] }[];
  readonly end: string | null;
}

/** Races an owner that writes at full speed against takeovers that start at random moments, over one slow store. */
async function race(seed: number, successors: number): Promise<Race> {
  const random = seededRandom(seed);
  const store = new MemoryWal(1 + Math.floor(random.fraction() * 4));
  const stall = async () => {
    for (let left = Math.floor(random.fraction() * 6); left > 0; left--) await turn(1);
    if (random.fraction() < 0.1) throw new PicoError("storage_failed", "503");
  };
  store.beforeCreate = stall;
  store.afterCreate = async () => {
    if (random.fraction() < 0.1) throw new PicoError("unknown_outcome", "time-out");
    if (random.fraction() < 0.3) await turn(1 + Math.floor(random.fraction() * 5));
  };
  store.beforeRead = stall;
  store.beforeList = stall;
  const acknowledged = new Map<number, string>();
  let end: string | null = null;
  const writer = new WalWriter({
    store,
    registration: OWNER,
    clock: instantClock,
    random,
    onDurable: (segment) => acknowledged.set(segment.number, utf8Decoder.decode(segment.bytes.subarray(56))),
    onFenced: (error) => {
      end = error.code;
    },
    onFailed: (error) => {
      end = error.code;
    },
  });
  const results: Race["results"] = [];
  const take = async (at: number) => {
    await turn(1 + Math.floor(random.fraction() * 60));
    const taken = await takeOverWal(takeover(store, 0, { nodeId: 10 + at, nodeEpoch: 1 }, seed * 10 + at));
    results.push({ lastNumber: taken.lastNumber, bodies: await bodies(taken) });
  };
  const taking = Promise.all(Array.from({ length: successors }, (_, at) => take(at)));
  for (let at = 0; at < 60 && writer.failure === null; at++) {
    writer.append((out) => out.bytes(utf8Encoder.encode(`entry ${at}`)));
    if (random.fraction() < 0.7) await turn(1);
  }
  await taking;
  for (let at = 0; at < 400 && writer.failure === null; at++) {
    writer.append((out) => out.bytes(utf8Encoder.encode("late")));
    await turn(1);
  }
  return { acknowledged, results, end };
}

test("takeovers that race a fast owner agree, lose no acknowledged segment and fence the owner", async () => {
  for (let seed = 1; seed <= 120; seed++) {
    const { acknowledged, results, end } = await race(seed, 1 + (seed % 3));
    expect([seed, end]).toEqual([seed, "fenced_node"]);
    const [first] = results;
    for (const result of results) expect([seed, result]).toEqual([seed, first ?? result]);
    for (const [number, text] of acknowledged) {
      expect([seed, number, first?.bodies[number - 1]]).toEqual([seed, number, `${number}:${text}`]);
    }
  }
});

test("an owner that was paused through a takeover and trim is fenced by the tombstone", async () => {
  const store = new MemoryWal();
  let resume = () => {};
  const ends: string[] = [];
  const durable: number[] = [];
  const writer = new WalWriter({
    store,
    registration: OWNER,
    clock: instantClock,
    random: seededRandom(1),
    onDurable: (segment) => durable.push(segment.number),
    onFenced: (error) => ends.push(error.code),
    onFailed: (error) => ends.push(error.code),
  });
  writer.append((out) => out.u8(1));
  await turn();
  store.beforeCreate = () =>
    new Promise<void>((resolve) => {
      resume = resolve;
      store.beforeCreate = () => {};
    });
  writer.append((out) => out.u8(2));
  await turn();
  expect((await takeOverWal(takeover(store))).lastNumber).toBe(1);
  store.of(OWNER).delete(1);
  resume();
  await turn(10);
  expect([durable, ends]).toEqual([[1], ["fenced_node"]]);
});

test("a local WAL replays the same segments, including all acknowledged ones, after repeated power cuts", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const directory = new MemoryDirectory();
    const open = (at: number) =>
      LocalDiskWal.open({ directory, random: seededRandom(seed * 100 + at), firstFileBytes: 4 * 4096, fileBytes: 8 * 4096 });
    const wal = await open(0);
    await wal.begin(OWNER);
    const acknowledged: string[] = [];
    const writer = new WalWriter({
      store: wal,
      registration: OWNER,
      clock: instantClock,
      random,
      onDurable: (segment) => acknowledged.push(`${segment.number}:${utf8Decoder.decode(segment.bytes.subarray(56))}`),
      onFenced: () => {},
      onFailed: () => {},
    });
    const stopAt = 5 + Math.floor(random.fraction() * 30);
    for (let at = 0; at < 40; at++) {
      if (at === stopAt) directory.onSync = () => new Promise<void>(() => {});
      writer.append((out) => out.bytes(utf8Encoder.encode(`${at}`.repeat(1 + Math.floor(random.fraction() * 3000)))));
      await turn(1 + Math.floor(random.fraction() * 2));
    }
    let survivors: string[] | null = null;
    for (let incarnation = 1; incarnation <= 3; incarnation++) {
      // After the first power cut, each incarnation dies from either a power cut or a crash.
      if (incarnation === 1 || random.fraction() < 0.5) directory.powerCut(random);
      else directory.kill();
      const again = await open(incarnation);
      const found = await bodies(await takeOverWal(takeover(again)));
      expect([seed, found.slice(0, acknowledged.length)]).toEqual([seed, acknowledged]);
      survivors ??= found;
      expect([seed, incarnation, found]).toEqual([seed, incarnation, survivors]);
    }
  }
});

test("unsynced writes of a killed process are made durable before they are replayed", async () => {
  const directory = new MemoryDirectory();
  const wal = await LocalDiskWal.open({ directory, random: seededRandom(1), firstFileBytes: 16 * 4096, fileBytes: 16 * 4096 });
  await wal.begin(OWNER);
  directory.onSync = () => new Promise<void>(() => {});
  void wal.create(OWNER, 1, segmentBytes(1, "b1"));
  await turn();
  directory.kill();
  const again = await LocalDiskWal.open({ directory, random: seededRandom(2) });
  expect(await bodies(await inspectWal(takeover(again)))).toEqual(["1:b1"]);
  directory.powerCut({ bytes: (length) => new Uint8Array(length), fraction: () => 0.99 });
  const third = await LocalDiskWal.open({ directory, random: seededRandom(3) });
  expect(await bodies(await inspectWal(takeover(third)))).toEqual(["1:b1"]);
});

/** Simulates a local WAL, whose reads may come from the page cache. */
class LocalMemoryWal extends MemoryWal {
  override readonly kind = "local";
}

test("a local WAL ends earlier if a power cut loses an unacknowledged segment that a takeover had read", async () => {
  const taken = filled([1, 2, 3], { durable: (number) => number - 1 });
  const store = new LocalMemoryWal();
  for (const [number, bytes] of taken.of(OWNER)) store.of(OWNER).set(number, bytes);
  expect((await takeOverWal(takeover(store))).lastNumber).toBe(3);
  store.of(OWNER).delete(3);
  const again = await takeOverWal(takeover(store));
  expect([again.lastNumber, await bodies(again)]).toEqual([2, ["1:b1", "2:b2"]]);
  // Losing a segment that an intact one reports as durable is still corruption.
  store.of(OWNER).delete(1);
  expect(await codeOf(takeOverWal(takeover(store)))).toBe("corrupt");
});

/** Prefetches four segments, each reporting the previous one as durable. `reads` records the numbers read afterwards. */
async function setUpPrefetch(prepare: (store: MemoryWal) => void = () => {}) {
  const store = filled([1, 2, 3, 4], { durable: (number) => number - 1 });
  prepare(store);
  const scan = startPrefetch(takeover(store), (error) => expect.unreachable(String(error)));
  await turn();
  const reads: number[] = [];
  store.beforeRead = (number) => void reads.push(number);
  return { store, scan, reads };
}

test("prefetched segments are not read again, and later writes and commits are respected", async () => {
  const { store, scan, reads } = await setUpPrefetch();
  expect(tombstones(store)).toEqual([]);
  store.of(OWNER).set(5, segmentBytes(5, "b5"));
  expect(await bodies(await takeOverWal({ ...takeover(store, 1), prefetched: scan }))).toEqual(["2:b2", "3:b3", "4:b4", "5:b5"]);
  expect(reads).toEqual([4, 5, 6]);
});

test("a prefetched tail segment that a tombstone has since replaced is not replayed", async () => {
  const { store, scan } = await setUpPrefetch();
  store.of(OWNER).delete(4);
  await takeOverWal(takeover(store));
  expect((await takeOverWal({ ...takeover(store), prefetched: scan })).lastNumber).toBe(3);
  expect(tombstones(store)).toEqual([4]);
});

test("a segment that was corrupt when prefetched is read again", async () => {
  const { store, scan } = await setUpPrefetch((store) => flipBit(store, 2));
  store.of(OWNER).set(2, segmentBytes(2, "b2"));
  expect(await bodies(await takeOverWal({ ...takeover(store), prefetched: scan }))).toEqual(["1:b1", "2:b2", "3:b3", "4:b4"]);
});

test("a prefetched segment that has since disappeared is corruption, as it is without a prefetch", async () => {
  const { store, scan } = await setUpPrefetch();
  store.of(OWNER).delete(2);
  expect(await codeOf(takeOverWal({ ...takeover(store), prefetched: scan }))).toBe("corrupt");
});

/** Lets `store` read up to 300 segments at a time, except the `large` ones, and counts its requests. */
function withRanges(store: MemoryWal, large: readonly number[] = []) {
  const requests = { ranges: 0, singles: [] as number[] };
  store.beforeRead = (number) => void requests.singles.push(number);
  const readSmall = async (registration: RegistrationName, first: number, last: number) => {
    requests.ranges += 1;
    return [...store.of(registration)]
      .filter(([number]) => number >= first && number <= last && !large.includes(number))
      .slice(0, 300)
      .map(([number, bytes]) => ({ number, bytes: bytes.slice() }));
  };
  return { store: Object.assign(store, { readSmall }), requests };
}

test("thousands of small segments take a few reads of ranges, and only large ones are read by themselves", async () => {
  const numbers = Array.from({ length: 2000 }, (_, at) => at + 1);
  const { store, requests } = withRanges(filled(numbers), [1, 700, 2000]);
  expect(await bodies(await takeOverWal(takeover(store)))).toEqual(numbers.map((number) => `${number}:b${number}`));
  expect(requests.singles).toEqual([1, 700, 2000]);
  expect(requests.ranges).toBeLessThan(15);
});

test("holes, corrupt segments and torn tails have the same outcome with reads of ranges", async () => {
  const outcomeOf = (store: MemoryWal) => takeOverWal(takeover(store)).then(bodies, (error: PicoError) => error.message);
  const damages = [
    (store: MemoryWal) => store.of(OWNER).delete(2),
    (store: MemoryWal) => flipBit(store, 2),
    (store: MemoryWal) => flipBit(store, 4),
  ];
  for (const damage of damages) {
    const damaged = (): MemoryWal => {
      const store = filled([1, 2, 3, 4], { durable: (number) => number - 1 });
      damage(store);
      return store;
    };
    expect(await outcomeOf(withRanges(damaged()).store)).toEqual(await outcomeOf(damaged()));
  }
});
