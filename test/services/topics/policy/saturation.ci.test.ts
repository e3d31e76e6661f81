/** Saturated nodes, with the default split thresholds: whole nodes in simulated time, whose CPU use follows what they accept. */
import { expect, test } from "bun:test";
import { LoadedTopic } from "./loaded-topic.ts";

const TEST_MS = 240_000;
/** Half of the split threshold, which no segment can therefore reach. */
const NODE_CAPACITY = 5000;
const MERGE_AFTER_MS = 15_000;

function start(nodeCount: number, isCoupled: boolean): Promise<LoadedTopic> {
  return LoadedTopic.start(nodeCount, { mergeAfterMs: MERGE_AFTER_MS }, { nodeCapacity: NODE_CAPACITY, recordsPerSample: 100, isCoupled });
}

/** The same keys every second. The first `hotKeyCount` of them carry a tenth of the load each. */
function fleetWith(hotKeyCount: number) {
  return (at: number) => (at % 10 < hotKeyCount ? `hot-${at % 10}` : `device-${at}`);
}

test.each([
  ["clients that wait for the busiest node", true, 0],
  ["independent clients and four hot keys", false, 4],
])(
  "an added node takes its share within a minute, the layout settles, and the quiet topic merges back, with %s",
  async (_, isCoupled, hotKeyCount) => {
    using loaded = await start(2, isCoupled);
    const flood = (seconds: number) => loaded.run(seconds, 4 * NODE_CAPACITY, fleetWith(hotKeyCount));
    await flood(50);
    await loaded.addNode();
    await flood(50);
    const [first = 0, second = 0, added = 0] = await flood(10);
    expect(added).toBeGreaterThan(((2 / 3) * (first + second + added)) / 3);
    expect(loaded.topic.decisions.at(-1)?.reason).toMatch(/% of the appends of node \d, which has been saturated for 10 s$/);

    await flood(30);
    const settled = [loaded.topic.version, loaded.moves.traffic];
    await flood((4 * MERGE_AFTER_MS) / 1000);
    expect([loaded.topic.version, loaded.moves.traffic]).toEqual(settled);

    await loaded.run(100, 100);
    expect(loaded.active).toHaveLength(1);
  },
  TEST_MS,
);
