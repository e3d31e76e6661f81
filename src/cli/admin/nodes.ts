/** `pico admin nodes`: the nodes of the cluster. */
import type { NodesAnswer } from "../../admin/schemas/cluster.ts";
import { formatCount } from "../../lib/format-count.ts";
import { OWNER_SILENCE_MS } from "../../lib/limits.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { AdminClient } from "./client.ts";
import { printReply, textOr } from "./output.ts";

export const ADMIN_NODES_COMMAND: CommandDefinition = {
  name: "nodes",
  summary: "print the nodes of the cluster",
  description: [
    "Prints a line a node, by node id: its registration, where clients reach it, its weight, and how many streams it owns and was assigned. " +
      "Says on stderr which nodes do not run, when none that runs takes streams, and when there are more.",
    "With --long a second line for each: its state, how long it has not been heard of, streams in use, bytes not uploaded, how far it has applied the command log, and whom it recovers.",
  ],
  operands: [],
  flags: [defineCallFlag("--long", null, "heartbeats and load, too", null)],
  isClient: false,
  examples: [
    { line: "pico admin nodes", does: "node=1 epoch=1760000000000 address=http://127.0.0.1:4437 slots=1 opening=1 placed=0 (this node)" },
  ],
  async run(call) {
    const reply = await AdminClient.of(call.values).nodes();
    const isLong = call.values.isOn("--long");
    await printReply(call, reply, ({ nodes }) =>
      nodes.flatMap((node) => (isLong ? [describe(node), describeLoad(node)] : [describe(node)])),
    );
    for (const note of notesOn(reply.answer)) call.self.errors.write(`pico: ${note}\n`);
    return 0;
  },
};

type Node = (typeof NodesAnswer.static)["nodes"][number];

function describe(node: Node): string {
  const { nodeId, nodeEpoch, advertisedAddress, slots, openingCount, placedCount, local } = node;
  const line = `node=${nodeId} epoch=${nodeEpoch} address=${textOr(advertisedAddress)} slots=${slots} opening=${openingCount} placed=${placedCount}`;
  return local ? `${line} (this node)` : line;
}

/** What the lines do not show: scripts rely on their form, in which a dead node looks like an idle one. */
function notesOn({ nodes, nodeCount }: typeof NodesAnswer.static): readonly string[] {
  const notes = nodes.flatMap((node) => noteOn(node) ?? []);
  if (nodeCount > nodes.length) return [...notes, `there are ${formatCount(nodeCount - nodes.length, "more node")}`];
  const live = nodes.filter(({ state }) => state === "live");
  const isDrainStuck = live.every(({ slots }) => slots === 0) && live.some(({ openingCount }) => openingCount > 0);
  return isDrainStuck ? [...notes, "every running node has 0 slots, so streams have nowhere to move; raise one with set-slots"] : notes;
}

function noteOn({ nodeId, state, heartbeatAgeMs }: Node): string | null {
  if (state === "ended") return `node ${nodeId} is not running: it was stopped, or died and was recovered`;
  if (state === "fenced") return `node ${nodeId} is fenced: its streams are unavailable until it is recovered`;
  if (heartbeatAgeMs === null || heartbeatAgeMs < OWNER_SILENCE_MS) return null;
  return `node ${nodeId} has sent no heartbeat for ${Math.floor(heartbeatAgeMs / 1000)} s`;
}

function describeLoad({ state, heartbeatAgeMs, openStreams, backlogBytes, appliedIndex, recoveringNode }: Node): string {
  return `  state=${state} heartbeatAgeMs=${heartbeatAgeMs} inUse=${openStreams} backlog=${backlogBytes} appliedIndex=${appliedIndex} recovers=${recoveringNode ?? "-"}`;
}
