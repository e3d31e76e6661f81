import { describe, expect, test } from "bun:test";
import { RequestStats } from "../../../../src/api/http/server/request-stats.ts";
import { StoreMetrics } from "../../../../src/io/storage/metered-object-store.ts";
import { ACTIVITY_SAMPLE_MS, ACTIVITY_SAMPLES_MAX, ActivitySampler } from "../../../../src/node/admin/metrics/activity-sampler.ts";
import { StreamStats } from "../../../../src/services/streams/stats/stream-stats.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

function startSampler() {
  const clock = new ManualClock();
  const streams = new StreamStats();
  const traffic = [new RequestStats(), new RequestStats()] as const;
  const sampler = new ActivitySampler(clock, streams, traffic);
  sampler.start();
  return { clock, streams, traffic, sampler };
}

describe("ActivitySampler", () => {
  test("a sample counts only what happened since the previous one", async () => {
    const { clock, streams, traffic, sampler } = startSampler();
    streams.appendCount = 3;
    streams.appendRecords = 30;
    streams.appendBytes = 300;
    streams.appends.record(4);
    traffic[0].onResponse("append", 503, 1);
    traffic[1].onResponse("append", 429, 1);
    traffic[1].onResponse("read", 500, 1);
    traffic[1].onResponse("read", 404, 1);
    await clock.advance(ACTIVITY_SAMPLE_MS);
    streams.readCount = 1;
    streams.reads.record(1);
    await clock.advance(ACTIVITY_SAMPLE_MS);
    const [first, second] = sampler.samples(null);
    expect(first).toMatchObject({ appends: 3, appendRecords: 30, appendBytes: 300, refused: 2, failed: 1, reads: 0, readP50Ms: null });
    expect(first).toMatchObject({ appendP50Ms: 4, appendP99Ms: 4, appendMaxMs: 4, spanMs: ACTIVITY_SAMPLE_MS });
    expect(second).toMatchObject({ appends: 0, appendP50Ms: null, appendMaxMs: null, refused: 0, failed: 0, reads: 1, readMaxMs: 1 });
  });

  test("counts the store's requests, from the moment that it is opened", async () => {
    const clock = new ManualClock();
    let store: StoreMetrics | null = null;
    const sampler = new ActivitySampler(clock, new StreamStats(), [], () => store?.stats ?? null);
    sampler.start();
    store = new StoreMetrics(clock);
    for (const operation of ["create", "delete", "read", "size", "list"] as const)
      await store.timed(operation, Promise.resolve(), "mem://a");
    await clock.advance(2 * ACTIVITY_SAMPLE_MS);
    expect(sampler.samples(null)).toMatchObject([
      { storeWrites: 2, storeReads: 3 },
      { storeWrites: 0, storeReads: 0 },
    ]);
  });

  test("retains ten minutes, and returns only the samples after `since`", async () => {
    const { clock, sampler } = startSampler();
    await clock.advance(ACTIVITY_SAMPLE_MS * (ACTIVITY_SAMPLES_MAX + 50));
    const samples = sampler.samples(null);
    expect(samples.length).toBe(ACTIVITY_SAMPLES_MAX);
    expect(samples.at(-1)?.atMs).toBe(clock.nowMs());
    const since = samples.at(-3)?.atMs ?? 0;
    expect(sampler.samples(since)).toEqual(samples.slice(-2));
    expect(sampler.samples(clock.nowMs())).toEqual([]);
  });

  test("a wall clock step shifts all samples, and a `since` in the future returns all of them", async () => {
    const { clock, sampler } = startSampler();
    await clock.advance(ACTIVITY_SAMPLE_MS * 3);
    const before = sampler.samples(null).map(({ atMs }) => atMs);
    clock.stepWall(-3_600_000);
    await clock.advance(ACTIVITY_SAMPLE_MS);
    const after = sampler.samples(before.at(-1) ?? 0);
    expect(after.map(({ atMs }) => atMs)).toEqual([...before.map((atMs) => atMs - 3_600_000), clock.nowMs()]);
  });

  test("an event loop stall appears as the delay of one sample", async () => {
    const { clock, streams, sampler } = startSampler();
    streams.appendCount = 1;
    await clock.advance(ACTIVITY_SAMPLE_MS);
    clock.stall(1500);
    await clock.advance(ACTIVITY_SAMPLE_MS * 2);
    const delays = sampler.samples(null).map(({ eventLoopDelayMs }) => eventLoopDelayMs);
    expect(delays.filter((delay) => delay > 0)).toEqual([1400]);
    expect(sampler.eventLoopDelays.sumMs).toBe(1400);
  });

  test("the event loop is probed less often while there are no appends or reads", async () => {
    const { clock, streams, sampler } = startSampler();
    const probesInOneSecond = async () => {
      const before = sampler.eventLoopDelays.count;
      await clock.advance(1000);
      return sampler.eventLoopDelays.count - before;
    };
    await clock.advance(ACTIVITY_SAMPLE_MS);
    expect(await probesInOneSecond()).toBe(4);
    streams.readCount = 1;
    await clock.advance(250);
    expect(await probesInOneSecond()).toBe(10);
  });

  test("stopping cancels the timer", async () => {
    const { clock, sampler } = startSampler();
    await clock.advance(ACTIVITY_SAMPLE_MS);
    sampler.stop();
    expect(clock.timerCount).toBe(0);
  });
});
