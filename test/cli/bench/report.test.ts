/** Tests the text of progress, results and warnings. */
import { expect, test } from "bun:test";
import type { LoadResult } from "../../../src/cli/bench/load.ts";
import { formatProgress, formatResult } from "../../../src/cli/bench/report.ts";
import { readBenchSettings } from "../../../src/cli/bench/settings.ts";
import { warnOfResult, warnOfSettings } from "../../../src/cli/bench/warnings.ts";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { FakeProcess } from "../fake-process.ts";

const settings = await readBenchSettings(new FlagValues(new Map(), {}), new FakeProcess());
const cpu = { processMs: 6000, mainThreadMs: 3000, machineBusyMs: 20_000, machineIdleMs: 10_000 };
const result: LoadResult = {
  elapsedMs: 15_000,
  writtenRecords: 189_076,
  readRecords: 188_925,
  latency: { p50Ms: 2.3, p90Ms: 4.11, p99Ms: 9.75, p999Ms: 20.12, maxMs: 31 },
  unreadRecords: 151,
  isReaderBehind: false,
  unsentAppends: 3,
  abandonedAppends: 0,
  redirectedAppends: 0,
  cpu,
  failure: null,
};

test("the results have a line each for writes, latency, reads and the load generator", () => {
  expect(formatResult(settings, result).split("\n")).toEqual([
    "Write: 12.31 MiB/s, 12605 records/s (193613824 bytes, 189076 records in 15.00s)",
    "Append latency: p50 2.30ms p90 4.11ms p99 9.75ms p99.9 20.12ms max 31.00ms",
    "Read: 12.30 MiB/s, 12595 records/s (193459200 bytes, 188925 records in 15.00s)",
    "Load generator: 40% of one core",
  ]);
});

test("a progress line marks the warm-up and a reader that is behind", () => {
  const progress = { ...result, atMs: 1000, isWarmup: false };
  const line = "[  1.0s] write   12.31 MiB/s    12605 rec/s | read   12.30 MiB/s    12595 rec/s | p50 2.30ms p99 9.75ms";
  expect(formatProgress(settings, progress)).toBe(line);
  expect(formatProgress(settings, { ...progress, isWarmup: true, isReaderBehind: true })).toBe(
    `${line} | reader 151 records behind | warm-up`,
  );
  expect(formatProgress({ ...settings, hasReader: false }, { ...progress, writtenRecords: 0, latency: null })).toBe(
    "[  1.0s] write    0.00 MiB/s        0 rec/s | p50 - p99 -",
  );
});

test("an ordinary run has no warning", () => {
  expect([...warnOfSettings(settings, {}), ...warnOfResult(settings, result)]).toEqual([]);
});

test.each<[Partial<LoadResult>, string]>([
  [{ cpu: { ...cpu, processMs: 15_000, mainThreadMs: 14_000 } }, "CPU was saturated"],
  [{ cpu: { ...cpu, processMs: 20_000, mainThreadMs: 6000 } }, "CPU was saturated"],
  [{ cpu: { ...cpu, machineBusyMs: 27_000, machineIdleMs: 3000 } }, "CPUs were 90% busy"],
  [{ unsentAppends: 9000 }, "9000 due appends had not been sent"],
  [{ isReaderBehind: true }, "the reader fell behind: 151 acknowledged records"],
  [{ abandonedAppends: 1 }, "stopped waiting for 1 append"],
  [{ redirectedAppends: 9000 }, "9000 appends took a redirect"],
])("%j warns: %s", (changes, text) => {
  expect(warnOfResult({ ...settings, shape: { partitions: 2 } }, { ...result, ...changes })).toEqual([expect.stringContaining(text)]);
});

test("more requests than the runtime sends concurrently get a warning, unless its limit was raised", () => {
  const many = { ...settings, inFlight: 256 };
  expect(warnOfSettings(many, {})).toEqual([expect.stringContaining("set BUN_CONFIG_MAX_HTTP_REQUESTS=257")]);
  expect(warnOfSettings(many, { BUN_CONFIG_MAX_HTTP_REQUESTS: "257" })).toEqual([]);
});
