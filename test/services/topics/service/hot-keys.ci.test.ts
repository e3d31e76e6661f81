/** Hot keys on whole nodes, in simulated time. */
import { expect, test } from "bun:test";
import { hashKey } from "../../../../src/domain/key-hash.ts";
import { settled } from "../../../support/manual-clock.ts";
import { LoadedTopic } from "../policy/loaded-topic.ts";

const TEST_MS = 120_000;
const QUICK = { splitRecordsPerSec: 40, splitAfterMs: 2000, mergeAfterMs: 5000 };

function hashOf(key: string): number {
  return hashKey(new TextEncoder().encode(key));
}

async function hotKeysOf({ first, topic }: LoadedTopic): Promise<string[]> {
  const hotKeys = await settled(first.topics.hotKeysOf(topic.topicId, "pico"));
  return hotKeys.map(({ key }) => new TextDecoder().decode(key ?? undefined)).sort();
}

test(
  "a key with 61% of the load gets a segment to itself, which stays until the load ends",
  async () => {
    using loaded = await LoadedTopic.start(1, QUICK);
    const run = (seconds: number) => loaded.run(seconds, 200, (at) => (at % 100 < 61 ? "device-7" : `device-${at}`));
    await run(30);
    const hash = hashOf("device-7");
    const { lo = 0, hi = 0 } = loaded.active.find(({ segment }) => segment.lo <= hash && hash < segment.hi)?.segment ?? {};
    const others = Array.from({ length: 200 }, (_, at) => at).flatMap((at) => (at % 100 < 61 ? [] : [hashOf(`device-${at}`)]));
    expect(others.filter((other) => lo <= other && other < hi)).toEqual([]);
    expect(Math.min(hash - lo, hi - hash)).toBeGreaterThan(1);
    const { version } = loaded.topic;
    await run(30);
    expect([loaded.topic.version, loaded.first.topics.hotKeys.count, await hotKeysOf(loaded)]).toEqual([version, 1, ["device-7"]]);
    expect(JSON.stringify([loaded.topic, loaded.first.load])).not.toContain("device");
    await loaded.run(40, 0);
    expect([loaded.active.length, loaded.first.topics.hotKeys.count, await hotKeysOf(loaded)]).toEqual([1, 0, []]);
  },
  TEST_MS,
);

test(
  "several hot keys are separated, and any node names those of all nodes",
  async () => {
    using loaded = await LoadedTopic.start(2, QUICK);
    const keys = ["a", "b", "c", "d"];
    const run = (seconds: number) => loaded.run(seconds, 250, (at) => keys[at % 5] ?? `device-${at}`);
    await run(60);
    const { version } = loaded.topic;
    await run(20);
    expect([loaded.topic.version, await hotKeysOf(loaded)]).toEqual([version, keys]);
    expect(loaded.group.nodes.map(({ topics }) => topics.hotKeys.count)).toEqual([2, 2]);
    expect(loaded.active.length).toBeLessThanOrEqual(2 * keys.length + 1);
  },
  TEST_MS,
);

test(
  "a segment splits soon after a hot key's neighbours become busy, however long its split was skipped",
  async () => {
    using loaded = await LoadedTopic.start(1, QUICK);
    await loaded.run(75, 50, () => "device-7");
    expect(loaded.active).toHaveLength(1);
    await loaded.run(10, 70, (at) => (at < 50 ? "device-7" : undefined));
    expect(loaded.active.length).toBeGreaterThan(1);
  },
  TEST_MS,
);

test(
  "a key that overloads its segment with a few large appends is found hot too, so the segment is not halved again and again",
  async () => {
    const model = { nodeCapacity: 100, recordsPerSample: 100, isCoupled: false };
    using loaded = await LoadedTopic.start(2, { splitRecordsPerSec: 1000, splitAfterMs: 5000 }, model);
    await loaded.run(45, 100, () => "device-7");
    expect([loaded.active.length, await hotKeysOf(loaded)]).toEqual([1, ["device-7"]]);
  },
  TEST_MS,
);
