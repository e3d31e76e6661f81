import { expect, test } from "bun:test";
import { composeNodeFactory } from "./cluster/compose-node.ts";
import { drawOptions } from "./scenario/options.ts";
import { withQueues } from "./scenario/queue-options.ts";
import { runSimulation } from "./simulation.ts";

/** The real-time limit for the test. A run never waits, but the machine may be busy. */
const RUN_MS_MAX = 300_000;

// A cluster takes several times as long, so only the long runs have one.
test(
  "each job of a key is taken once or runs once, through crashes and faults",
  async () => {
    const options = withQueues(drawOptions("conversations"), { hasConversations: true, thinkMs: 100 });
    const { failure, counts } = await runSimulation(options, composeNodeFactory());
    expect(failure).toBeNull();
    expect(counts.get("conversation takes a message")).toBeGreaterThan(0);
  },
  RUN_MS_MAX,
);
