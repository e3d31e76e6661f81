import { expect, test } from "bun:test";
import { composeNodeFactory } from "./cluster/compose-node.ts";
import { drawClusterOptions, NODES_MAX } from "./scenario/cluster-options.ts";
import { type ErasureOptions, withErasures } from "./scenario/erasure-options.ts";
import { drawOptions, type SimulationOptions } from "./scenario/options.ts";
import { runSimulation } from "./simulation.ts";
import { drawVariantOptions, findVariant } from "./variants/variants.ts";

/** The real-time limit for a test. A run never waits, but the machine may be busy. */
const RUN_MS_MAX = 300_000;
/** Most variants are caught by their first seed, but any change of the server gives a seed another history. */
const VARIANT_SEEDS_MAX = 20;

const SHORT: Partial<ErasureOptions> = { phaseMs: 100_000, awaitsLateCreates: false, hasPayloads: false, isTrimmed: true };

function onOneNode(seed: string, fixed: Partial<SimulationOptions>, erasures: Partial<ErasureOptions>): SimulationOptions {
  return { ...withErasures(drawOptions(seed), { ...SHORT, ...erasures }), ...fixed };
}

function inCluster(seed: string, fixed: Partial<SimulationOptions>, erasures: Partial<ErasureOptions>): SimulationOptions {
  const walKinds = Array.from({ length: NODES_MAX }, () => "object" as const);
  const options = drawClusterOptions(seed, { nodeCount: 3 }, { database: "postgres", walKinds, startCount: 3 });
  return { ...withErasures(options, { ...SHORT, ...erasures }), crashEveryMs: 20_000, ...fixed };
}

test.each([
  [
    "a local WAL, power cuts and a backup",
    onOneNode(
      "local",
      { walKind: "local", hasTemporaryFiles: true, powerLossChance: 0.7, crashEveryMs: 15_000 },
      { backupEveryMs: 20_000 },
    ),
  ],
  ["a WAL in the bucket, and payloads", onOneNode("payloads", { walKind: "object" }, { hasPayloads: true })],
  ["failovers, and a bucket that refuses deletes", inCluster("bucket", { hasSqlWal: false }, { refusalEveryMs: 20_000 })],
  ["failovers, and WALs in the database", inCluster("database", { hasSqlWal: true }, {})],
])(
  "erasures keep their laws with %s",
  async (_what, options) => {
    const { failure, counts } = await runSimulation(options, composeNodeFactory());
    expect(failure).toBeNull();
    expect(counts.get("erasure gone")).toBeGreaterThan(0);
    expect(counts.get("read of an erased stream with gaps")).toBeGreaterThan(0);
  },
  RUN_MS_MAX,
);

test.each([
  ["erasure-keeps-read-ahead", /^the queue's .* which is unreadable/],
  ["erasure-keeps-recycled-wal", /^the WAL file .* which is gone/],
  ["erasure-keeps-stray-files", /^the file .*\.parquet .* which is (gone|unreadable)/],
  ["erasure-keeps-temporary-files", /^the temporary file .* which is gone/],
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
