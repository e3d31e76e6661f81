import { expect, test } from "bun:test";
import { watchWalCost } from "../../src/node/backends/wal-cost.ts";
import { checkWal } from "../../src/node/ops/doctor/wal.ts";
import { settingsOf } from "../deploy/launch.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { silentLog } from "../support/silent-log.ts";

const ON_BUCKET = { PICO_META_URL: "postgres://pico@127.0.0.1/picomq", PICO_STORAGE: "s3://picomq" };
const steady = (minutes: number): number[] => Array(minutes).fill(25);

/** `rates` are the PUTs per second in each minute. */
async function hintsAfter(rates: readonly number[], bytesPerPut = 1000, flags: readonly string[] = []): Promise<string[]> {
  const clock = new ManualClock();
  const hints: string[] = [];
  const log = { ...silentLog, warn: (message: string) => void hints.push(message) };
  const totals = { segmentCount: 0, segmentBytes: 0 };
  const stopping = new AbortController();
  const watching = watchWalCost(await settingsOf(["serve", ...flags], ON_BUCKET), clock, log, () => totals, stopping.signal);
  for (const rate of rates) {
    totals.segmentCount += 60 * rate;
    totals.segmentBytes += 60 * rate * bytesPerPut;
    await clock.advance(60_000);
  }
  stopping.abort();
  await watching;
  return hints;
}

test("ten minutes of small PUTs give one hint, and pico doctor gives it in advance", async () => {
  const hint = expect.stringContaining("--wal meta");
  expect([await hintsAfter(steady(10)), await hintsAfter(steady(30))]).toEqual([[hint], [hint]]);
  expect(await checkWal(await settingsOf(["serve"], ON_BUCKET), new ManualClock())).toEqual([{ level: "warn", what: "WAL", detail: hint }]);
});

test("there is no hint for bursts, large PUTs, a budget or a WAL in Postgres", async () => {
  expect(await hintsAfter([...steady(9), 10, ...steady(9)])).toEqual([]);
  expect(await hintsAfter(steady(11), 100_000)).toEqual([]);
  expect(await hintsAfter(steady(11), 1000, ["--wal-writes-per-sec", "25"])).toEqual([]);
  expect(await hintsAfter(steady(11), 1000, ["--wal", "meta"])).toEqual([]);
});
