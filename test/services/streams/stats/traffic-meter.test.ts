import { expect, test } from "bun:test";
import { TRAFFIC_STREAMS_MAX } from "../../../../src/metadata/membership/heartbeat-traffic.ts";
import { METERED_STREAMS_MAX, TrafficMeter } from "../../../../src/services/streams/stats/traffic-meter.ts";

/** A stream is named after its id. */
const idOf = (name: string) => (name === "deleted" ? null : Number(name));

function started(): TrafficMeter {
  const meter = new TrafficMeter();
  meter.report(0, idOf);
  return meter;
}

test("rates are averages over ten seconds, busiest first, and return to zero", () => {
  const meter = started();
  for (let second = 1; second <= 20; second++) {
    meter.count("1", 30, 300);
    meter.count("2", 1, 100_000);
    meter.count("1", 20, 200);
    const { recordsPerSec } = meter.report(second * 1000, idOf);
    expect(recordsPerSec).toBeCloseTo(5.1 * Math.min(second, 10));
  }
  expect(meter.report(20_000, idOf)).toEqual({
    recordsPerSec: 51,
    bytesPerSec: 100_500,
    streams: [
      { streamId: 2, recordsPerSec: 1, bytesPerSec: 100_000 },
      { streamId: 1, recordsPerSec: 50, bytesPerSec: 500 },
    ],
  });
  expect(meter.report(30_000, idOf)).toEqual({ recordsPerSec: 0, bytesPerSec: 0, streams: [] });
});

test("a steady rate is reported correctly however irregularly reports are requested", () => {
  const meter = started();
  let nowMs = 0;
  for (const gapMs of [60_000, 700, 100, 400, 3300, 1000, 25_000, 900]) {
    meter.count("1", gapMs, 0);
    nowMs += gapMs;
    expect(meter.report(nowMs, idOf).recordsPerSec).toBe(1000);
  }
});

test("a deleted stream counts only towards the totals", () => {
  const meter = started();
  meter.count("deleted", 100, 1000);
  expect(meter.report(1000, idOf)).toEqual({ recordsPerSec: 10, bytesPerSec: 100, streams: [] });
});

test("among a million active streams, few are tracked, the totals are exact and the busiest are found", () => {
  const meter = started();
  let trackedMax = 0;
  for (let at = 0; at < 1_000_000; at++) {
    meter.count(String(at + 10), 1, 0);
    if (at % 100 === 0) meter.count("1", 1, 0);
    // This one starts when the table has long been full.
    if (at >= 500_000 && at % 500 === 0) meter.count("2", 1, 0);
    trackedMax = Math.max(trackedMax, meter.streamCount);
  }
  expect(trackedMax).toBe(METERED_STREAMS_MAX);
  const { recordsPerSec, streams } = meter.report(1000, idOf);
  expect(recordsPerSec).toBe(101_100);
  expect(streams).toHaveLength(TRAFFIC_STREAMS_MAX);
  expect(streams.slice(0, 2)).toMatchObject([
    { streamId: 1, recordsPerSec: 1000 },
    { streamId: 2, recordsPerSec: 100 },
  ]);
});
