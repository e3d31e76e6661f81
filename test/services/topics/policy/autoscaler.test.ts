/** Automatic splits and merges on whole nodes: appends, reports, requests and reshapes, in simulated time. */
import { expect, test } from "bun:test";
import { propose } from "../../ownership/node-group.ts";
import { LoadedTopic } from "./loaded-topic.ts";

const TEST_MS = 120_000;
const QUICK = { splitRecordsPerSec: 100, splitAfterMs: 1000, mergeAfterMs: 3000 };

test(
  "a single node splits a flooded topic, and merges it back after the load ends",
  async () => {
    using loaded = await LoadedTopic.start(1, QUICK);
    await loaded.run(15, 600);
    expect(loaded.active.length).toBeGreaterThanOrEqual(8);
    expect(loaded.topic.decisions.at(-1)?.reason).toMatch(/^load of \d+ records\/s, above 100 records\/s for 1 s$/);
    await loaded.run(35, 0);
    expect(loaded.active).toHaveLength(1);
  },
  TEST_MS,
);

test(
  "a hot key is reported instead of split, and a higher minimum is reached in spite of it",
  async () => {
    using loaded = await LoadedTopic.start(1, QUICK);
    await loaded.run(30, 300, () => "celebrity");
    expect(loaded.active).toHaveLength(1);
    expect(loaded.topic.decisions.length).toBeWithin(2, 5);
    expect(loaded.topic.decisions[0]?.reason).toStartWith("hot key");
    await loaded.configure({ minSegments: 3 });
    await loaded.run(10, 300, () => "celebrity");
    expect(loaded.active).toHaveLength(3);
  },
  TEST_MS,
);

test(
  "nothing is split during a GC hold",
  async () => {
    using loaded = await LoadedTopic.start(1, QUICK);
    await propose(loaded.first, { type: "hold_removal", untilMs: loaded.first.metadata.databaseNowMs() + 10_000 });
    await loaded.run(9, 600);
    expect([loaded.active.length, loaded.topic.decisions]).toEqual([1, []]);
    await loaded.run(3, 600);
    expect(loaded.active.length).toBeGreaterThan(1);
  },
  TEST_MS,
);

test(
  "a lower maximum merges segments that are on different nodes",
  async () => {
    using loaded = await LoadedTopic.start(3, { minSegments: 6 });
    await loaded.configure({ minSegments: 1, maxSegments: 2 });
    await loaded.run(15, 50);
    expect(loaded.active).toHaveLength(2);
  },
  TEST_MS,
);
