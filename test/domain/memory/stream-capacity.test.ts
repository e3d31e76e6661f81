import { expect, test } from "bun:test";
import { estimateStreamBytes, streamBytesMaxOf, streamCapacityOf, watchStreamCount } from "../../../src/domain/memory/stream-capacity.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";

const MINUTE_MS = 60_000;

/** `counts` are the cluster's streams in each minute. Returns the warnings of a node with 512 MiB. */
async function warningsFor(counts: readonly number[]) {
  const clock = new ManualClock();
  const warnings = [];
  const log = { ...silentLog, warn: (message, fields) => void warnings.push({ message, ...fields }) };
  const stopping = new AbortController();
  const streams = { streamCount: counts[0], streamBytes: MIB };
  const watching = watchStreamCount({ clock, log, streams, stopping: stopping.signal }, 512 * MIB);
  for (const count of counts) {
    streams.streamCount = count;
    await clock.advance(MINUTE_MS);
  }
  stopping.abort();
  await watching;
  return warnings;
}

test("a node warns from 70 % of its capacity, with the figures and the remedy", async () => {
  expect(await warningsFor([0, 275_251])).toEqual([]);
  expect(await warningsFor([0, 275_251, 275_252])).toEqual([
    { message: expect.stringContaining("give every node more memory"), streams: 275_252, capacity: 393_216, memoryLimit: "512.0 MiB" },
  ]);
});

test("the warning is repeated once an hour, even if the count crosses the threshold more often", async () => {
  const wavering = Array.from({ length: 90 }, (_, minute) => (minute % 2 === 0 ? 280_000 : 270_000));
  expect(await warningsFor(wavering)).toHaveLength(2);
});

test("a node with less than the least supported memory has the capacity of that", () => {
  expect(streamCapacityOf(100 * MIB)).toBe(streamCapacityOf(256 * MIB));
});

test.each([256, 512, 2048, 65_536])(
  "with %i MiB, the capacity is below the count that is refused, and only long names lower it",
  (limitMib) => {
    const limitBytes = limitMib * MIB;
    const usualBytes = estimateStreamBytes("x".repeat(60), "segment");
    const largeBytes = estimateStreamBytes("x".repeat(1000), "segment");
    expect(streamCapacityOf(limitBytes, { streamCount: 1, streamBytes: usualBytes })).toBe(streamCapacityOf(limitBytes));
    for (const streamBytes of [usualBytes, largeBytes]) {
      expect(streamCapacityOf(limitBytes, { streamCount: 1, streamBytes }) * streamBytes).toBeLessThanOrEqual(streamBytesMaxOf(limitBytes));
    }
  },
);

test("the page on memory has the capacities", async () => {
  const page = await Bun.file(new URL("../../../docs/reference/memory.md", import.meta.url)).text();
  for (const limitMib of [256, 512, 2048]) {
    const capacity = streamCapacityOf(limitMib * MIB);
    expect(page).toContain(`| ${capacity.toLocaleString("en-US")} | ${Math.ceil(0.7 * capacity).toLocaleString("en-US")} |`);
  }
});
