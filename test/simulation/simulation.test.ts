import { expect, test } from "bun:test";
import { composeNodeFactory } from "./cluster/compose-node.ts";
import { drawClusterOptions } from "./scenario/cluster-options.ts";
import { drawOptions } from "./scenario/options.ts";
import { runSimulation } from "./simulation.ts";

/** Real time for a run: it waits for nothing, but the machine may be busy. */
const RUN_MS_MAX = 120_000;

test.each([
  ["a node", drawOptions("repeat")],
  ["several nodes", drawClusterOptions("repeat")],
])(
  "the same seed of %s run twice gives the identical trace",
  async (_what, options) => {
    const first = await runSimulation(options, composeNodeFactory());
    const second = await runSimulation(options, composeNodeFactory());
    expect(first.failure).toBeNull();
    expect(second.hash).toBe(first.hash);
    expect(second.counts).toEqual(first.counts);
  },
  RUN_MS_MAX,
);

test.each(["local", "object"] as const)(
  "a node with its WAL of kind %s keeps its promises through crashes and faults",
  async (walKind) => {
    for (const seed of ["a", "b", "c"]) {
      const { failure } = await runSimulation(drawOptions(`${walKind} ${seed}`, { walKind }), composeNodeFactory());
      expect(failure).toBeNull();
    }
  },
  RUN_MS_MAX,
);

test(
  "several nodes keep their promises through crashes, partitions and restarts of the database",
  async () => {
    for (const seed of ["a", "b", "c"]) {
      const { failure, counts } = await runSimulation(drawClusterOptions(`cluster ${seed}`), composeNodeFactory());
      expect(failure).toBeNull();
      expect(counts.get("redirect")).toBeGreaterThan(0);
    }
  },
  RUN_MS_MAX,
);
