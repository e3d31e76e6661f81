/** Balancing while a topic splits and merges, on whole nodes in simulated time. */
import { expect, test } from "bun:test";
import { creditSuccessors } from "../../../../src/services/ownership/balance/segment-traffic.ts";
import { settled } from "../../../support/manual-clock.ts";
import { LoadedTopic } from "../../topics/policy/loaded-topic.ts";
import { ownerOf, propose } from "../node-group.ts";

const TEST_MS = 120_000;

test(
  "a flood is split and spread within 60 s, stays put, and is merged back after it ends",
  async () => {
    using loaded = await LoadedTopic.start(3, { splitRecordsPerSec: 100, mergeAfterMs: 5000 });
    await loaded.run(20, 0);
    // A quarter of this is well above the threshold, and an eighth well below it. A segment at the threshold may split at any time.
    await loaded.run(60, 600);
    expect(loaded.active.length).toBeGreaterThanOrEqual(8);
    expect(Math.max(...loaded.shares)).toBeLessThan(1.3);
    await loaded.run(30, 600);
    const { moves, topic } = loaded;
    await loaded.run(40, 600);
    expect([loaded.moves.traffic, loaded.topic.version]).toEqual([moves.traffic, topic.version]);
    await loaded.run(60, 0);
    expect(loaded.active).toHaveLength(1);
    expect(loaded.moves.traffic).toBe(moves.traffic);
    expect(loaded.topic.decisions.filter(({ children }) => children.length === 0)).toEqual([]);
  },
  TEST_MS,
);

test(
  "a child is moved within seconds of a split, and its sealed parent stays",
  async () => {
    using loaded = await LoadedTopic.start(2, {});
    await loaded.run(32, 200);
    const parent = loaded.active[0]?.name ?? "";
    const ownerId = ownerOf(loaded.first, parent) ?? 0;
    await settled((loaded.group.nodes[ownerId - 1] ?? loaded.first).topics.reshape(loaded.topic.name, [0]));
    await loaded.run(3, 200);
    expect(loaded.active.map(({ name }) => ownerOf(loaded.first, name)).sort()).toEqual([1, 2]);
    await loaded.run(35, 200);
    expect([ownerOf(loaded.first, parent), loaded.moves]).toEqual([ownerId, { traffic: 1, count: 0, drain: 0 }]);
  },
  TEST_MS,
);

test(
  "after an uneven split, the parent's past traffic is credited to its children as theirs is divided",
  async () => {
    using loaded = await LoadedTopic.start(1, {});
    const [parent] = loaded.active;
    await settled(loaded.first.topics.reshape(loaded.topic.name, [0]));
    const [lower = 0, upper = 0] = loaded.topic.active;
    const sampleOf = (...rates: [number, number][]) => {
      const streams = rates.map(([streamId, recordsPerSec]) => ({ streamId, recordsPerSec, bytesPerSec: 0 }));
      return new Map([[1, { recordsPerSec: 1000, bytesPerSec: 0, streams }]]);
    };
    const past = sampleOf([parent?.streamId ?? 0, 1000]);
    const creditedWith = (newest: typeof past) =>
      creditSuccessors(loaded.first.metadata.view, [past, newest])[0]
        ?.get(1)
        ?.streams.map(({ recordsPerSec }) => recordsPerSec);
    expect(creditedWith(past)).toEqual([500, 500]);
    expect(creditedWith(sampleOf([lower, 90], [upper, 10]))).toEqual([900, 100]);
  },
  TEST_MS,
);

test(
  "segments with a pending request are moved only by a drain",
  async () => {
    using loaded = await LoadedTopic.start(1, { minSegments: 8 });
    const { first } = loaded;
    await first.topics.worker.loop.stop();
    const deadlineMs = first.metadata.databaseNowMs() + 600_000;
    for (const { streamId } of loaded.active)
      await propose(first, { type: "request_reshape", streamIds: [streamId], reason: "test", isManual: true, deadlineMs });
    await loaded.addNode();
    await loaded.run(35, 400);
    expect(loaded.moves).toEqual({ traffic: 0, count: 0, drain: 0 });
    await propose(first, { type: "resize", nodeId: 1, slots: 0 });
    await loaded.run(3, 0);
    expect(loaded.moves.drain).toBe(8);
  },
  TEST_MS,
);
