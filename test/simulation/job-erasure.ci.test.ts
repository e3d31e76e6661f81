import { expect, test } from "bun:test";
import { composeNodeFactory } from "./cluster/compose-node.ts";
import { drawClusterOptions, NODES_MAX } from "./scenario/cluster-options.ts";
import { type JobErasureOptions, type QueueLayout, withJobErasures } from "./scenario/job-erasure-options.ts";
import { drawOptions, type SimulationOptions } from "./scenario/options.ts";
import { runSimulation } from "./simulation.ts";
import { drawVariantOptions, findVariant } from "./variants/variants.ts";

/** The real-time limit for a test. A run never waits, but the machine may be busy. */
const RUN_MS_MAX = 300_000;
/** Most variants are caught by their first seed, but any change of the server gives a seed another history. */
const VARIANT_SEEDS_MAX = 20;

const SHORT: Partial<JobErasureOptions> = { phaseMs: 50_000, eraseEveryMs: 30_000, keyCount: 10, hastensParking: true };
const SMALL: QueueLayout = { hasSecondQueue: false, hasFork: false, hasChildren: false, finished: "shared", letters: "shared" };

function onOneNode(seed: string, layout: Partial<QueueLayout>, fixed: Partial<SimulationOptions>): SimulationOptions {
  return { ...withJobErasures(drawOptions(seed), SHORT, { ...SMALL, ...layout }), crashEveryMs: 20_000, ...fixed };
}

function inCluster(seed: string, layout: Partial<QueueLayout>): SimulationOptions {
  const walKinds = Array.from({ length: NODES_MAX }, () => "object" as const);
  const options = drawClusterOptions(seed, { nodeCount: 3 }, { database: "postgres", walKinds, startCount: 3 });
  return { ...withJobErasures(options, SHORT, { ...SMALL, ...layout }), crashEveryMs: 20_000 };
}

test.each([
  ["a fork, children and a restore", onOneNode("restored", { hasFork: true, hasChildren: true }, { isMirrored: true })],
  ["dead letters in a circle, and power cuts", onOneNode("circle", { letters: "circle" }, { walKind: "local", powerLossChance: 0.7 })],
  ["failovers, and queues of dead letters and of finished jobs", inCluster("failovers", { letters: "queued", finished: "queued" })],
])(
  "an erasure removes all copies of its jobs, and nothing else, with %s",
  async (_what, options) => {
    const { failure, counts } = await runSimulation(options, composeNodeFactory());
    expect(failure).toBeNull();
    expect(counts.get("erasure gone")).toBeGreaterThan(0);
    expect(counts.get("spared job is kept, succeeded")).toBeGreaterThan(0);
  },
  RUN_MS_MAX,
);

test.each([
  ["erasure-keeps-copies", /which is (unreadable|gone)/],
  ["erasure-of-copies-by-key", /is missing from|the finished jobs lack|has ended without a reason/],
])(
  "the checks catch the variant %s",
  async (name, expected) => {
    const variant = findVariant(name);
    const uninstall = variant.install();
    let failure: Error | null = null;
    try {
      for (let seed = 1; seed <= VARIANT_SEEDS_MAX && failure === null; seed++) {
        ({ failure } = await runSimulation(drawVariantOptions(variant, String(seed)), variant.factory));
      }
    } finally {
      uninstall();
    }
    expect(failure?.message).toMatch(expected);
  },
  RUN_MS_MAX,
);
