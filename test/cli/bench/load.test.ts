/** Tests what the load counts, with a manual clock and a stream whose delays are known. */
import { expect, test } from "bun:test";
import type { LoadTarget } from "../../../src/cli/bench/bench-stream.ts";
import { Load, type LoadSettings, type Progress } from "../../../src/cli/bench/load.ts";
import { pause } from "../../../src/client/core/environment.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";

interface Delays {
  /** The latency of an append that is sent at `atMs`. */
  readonly appendMs: (atMs: number) => number;
  readonly pageRecordsMax?: number;
  readonly readMs?: number;
}

/** With records of 1 MiB, the target rate is in appends per second. */
function start(changes: Partial<LoadSettings>, { appendMs, pageRecordsMax = 1000, readMs = 1 }: Delays) {
  const clock = new ManualClock();
  const defaults = { recordBytes: MIB, batch: 1, inFlight: 1, targetMibPerSecond: null, durationMs: 1000, warmupMs: 0, intervalMs: 0 };
  const settings = { ...defaults, hasReader: false, ...changes };
  const sentAtMs: number[] = [];
  const progress: Progress[] = [];
  let unread = 0;
  const target: LoadTarget = {
    get hasUnread() {
      return unread > 0;
    },
    async append(signal) {
      sentAtMs.push(clock.monotonicMs());
      await pause(clock, appendMs(clock.monotonicMs()), signal);
      unread += settings.batch;
      return false;
    },
    async read(signal) {
      await pause(clock, readMs, signal);
      const records = Math.min(unread, pageRecordsMax);
      unread -= records;
      return { records, isUpToDate: unread === 0 };
    },
  };
  const host = { cpuTime: () => ({ processMs: clock.monotonicMs() / 2, mainThreadMs: 0, machineBusyMs: 0, machineIdleMs: 0 }) };
  const load = new Load(settings, [target], { clock, host, onProgress: (one) => progress.push(one) });
  const running = load.run();
  async function finish() {
    await clock.advance(60_000);
    expect(clock.timerCount).toBe(0);
    return running;
  }
  return { clock, load, sentAtMs, progress, finish };
}

test("records count only if they are acknowledged within the duration", async () => {
  const { finish, sentAtMs } = start({ inFlight: 2, batch: 5 }, { appendMs: () => 300 });
  expect(await finish()).toMatchObject({ elapsedMs: 1000, writtenRecords: 30, latency: { p50Ms: 300, maxMs: 300 }, unsentAppends: 0 });
  expect(sentAtMs).toHaveLength(8);
});

test("an append that stalls past the end counts in the latency", async () => {
  const { finish } = start({}, { appendMs: (atMs) => (atMs < 900 ? 100 : 5000) });
  expect(await finish()).toMatchObject({ elapsedMs: 1000, writtenRecords: 9, latency: { maxMs: 5000 }, abandonedAppends: 0 });
});

test("a target rate spaces the appends evenly", async () => {
  const { finish, sentAtMs } = start({ targetMibPerSecond: 5, inFlight: 3 }, { appendMs: () => 10 });
  expect(await finish()).toMatchObject({ writtenRecords: 5, latency: { maxMs: 10 }, unsentAppends: 0 });
  expect(sentAtMs).toEqual([0, 200, 400, 600, 800]);
});

test("with a target rate, a stall counts against every append that was due during it", async () => {
  const { finish } = start({ targetMibPerSecond: 10 }, { appendMs: (atMs) => (atMs === 0 ? 900 : 1) });
  const { writtenRecords, latency } = await finish();
  expect(writtenRecords).toBe(10);
  // The appends wait 900, 801, 702 … 9 ms, although nine of them take 1 ms once they are sent.
  expect(latency?.p50Ms).toBeCloseTo(405, 0);
});

test("a target rate that is not reached leaves unsent appends", async () => {
  const { finish } = start({ targetMibPerSecond: 100 }, { appendMs: () => 105 });
  expect(await finish()).toMatchObject({ writtenRecords: 9, unsentAppends: 90, latency: { maxMs: 960 } });
});

test.each([null, 10])("a slow warm-up does not reach the results (target rate %p)", async (targetMibPerSecond) => {
  const delays = { appendMs: (atMs: number) => (atMs < 2000 ? 500 : 100) };
  const { finish, progress } = start({ warmupMs: 2000, intervalMs: 1000, targetMibPerSecond }, delays);
  expect(await finish()).toMatchObject({ elapsedMs: 1000, latency: { maxMs: 100 }, cpu: { processMs: 500 }, unsentAppends: 0 });
  expect(progress.map(({ atMs, isWarmup }) => [atMs, isWarmup])).toEqual([
    [1000, true],
    [2000, true],
    [1000, false],
  ]);
});

test("progress covers each full interval separately", async () => {
  const { finish, progress } = start({ intervalMs: 400 }, { appendMs: (atMs) => (atMs < 350 ? 130 : 45) });
  await finish();
  expect(progress).toMatchObject([
    { atMs: 400, elapsedMs: 400, writtenRecords: 3, latency: { maxMs: 130 } },
    { atMs: 800, elapsedMs: 400, writtenRecords: 9, latency: { maxMs: 45 } },
  ]);
});

test("a reader is behind only if it does not keep up", async () => {
  const fast = await start({ hasReader: true }, { appendMs: () => 7 }).finish();
  expect(fast).toMatchObject({ isReaderBehind: false, readRecords: fast.writtenRecords - fast.unreadRecords });
  const slow = start({ hasReader: true, intervalMs: 1000 }, { appendMs: () => 7, readMs: 100, pageRecordsMax: 2 });
  expect(await slow.finish()).toMatchObject({ isReaderBehind: true, writtenRecords: 142, readRecords: 18, unreadRecords: 124 });
  expect(slow.progress).toMatchObject([{ isReaderBehind: true }]);
});

test("a run that ends early does not wait long for a stalled server", async () => {
  const { clock, load, finish } = start({ durationMs: 30_000 }, { appendMs: (atMs) => (atMs < 300 ? 100 : 50_000) });
  await clock.advance(500);
  load.end();
  expect(await finish()).toMatchObject({ elapsedMs: 500, writtenRecords: 3, abandonedAppends: 1, latency: { maxMs: 2200 }, failure: null });
});

test("a run that ends during the warm-up measures nothing", async () => {
  const { clock, load, finish } = start({ warmupMs: 5000, targetMibPerSecond: 100 }, { appendMs: () => 100 });
  await clock.advance(550);
  load.end();
  expect(await finish()).toMatchObject({ elapsedMs: 0, writtenRecords: 0, latency: null, unsentAppends: 0 });
});
