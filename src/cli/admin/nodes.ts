/** `pico admin nodes`: the nodes of the cluster. */

import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { NodesResponse } from "../../node/admin/schemas/cluster.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { textOrDash } from "../output/text-or-dash.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_NODES_COMMAND: CommandDefinition = {
  name: "nodes",
  summary: "list the nodes of the cluster",
  description: [
    "Prints one line per node, ordered by id: its epoch, advertised address and slots, the number of streams it owns (opening), the " +
      "number being transferred to it (placed), the records and bytes appended per second over the last 10 s (- if unknown), and any zone " +
      "and Kafka address. " +
      "Notes on stderr report nodes that are not running or unreachable, a cluster in which no running node accepts streams, and a truncated list.",
    "--long adds a second line per node: its state, heartbeat age, streams in use, bytes not yet uploaded, applied command log index, " +
      "and the node it is recovering, if any.",
  ],
  operands: [],
  flags: [defineCallFlag("--long", null, "also show heartbeats and load", null)],
  isClient: false,
  examples: [{ line: "pico admin nodes", description: "list the nodes, their stream counts and traffic" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).nodes();
    const isLong = call.values.isOn("--long");
    await printReply(call, reply, ({ nodes }) =>
      nodes.flatMap((node) => (isLong ? [describe(node), describeLoad(node)] : [describe(node)])),
    );
    for (const note of notesOn(reply.body)) call.self.errors.write(`pico: ${note}\n`);
    return 0;
  },
};

type Node = (typeof NodesResponse.static)["nodes"][number];

function describe(node: Node): string {
  const { nodeId, nodeEpoch, advertisedAddress, slots, openingCount, placedCount, local } = node;
  const line = `node=${nodeId} epoch=${nodeEpoch} address=${textOrDash(advertisedAddress)} slots=${slots} opening=${openingCount} placed=${placedCount}`;
  const traffic = `recordsPerSec=${node.appendRecordsPerSec ?? "-"} bytesPerSec=${node.appendBytesPerSec ?? "-"}`;
  const zone = node.zone ? ` zone=${textOrDash(node.zone)}` : "";
  const kafka = node.kafkaAddress ? ` kafka=${textOrDash(node.kafkaAddress)}` : "";
  return `${line} ${traffic}${zone}${kafka}${local ? " (this node)" : ""}`;
}

/** Returns the notes for stderr. A dead node looks like an idle one on stdout, whose format scripts rely on. */
function notesOn({ nodes, nodeCount }: typeof NodesResponse.static): readonly string[] {
  const notes = nodes.flatMap((node) => noteOn(node) ?? unreachableNote(node) ?? []);
  if (nodeCount > nodes.length) return [...notes, `there are ${formatCount(nodeCount - nodes.length, "more node")}`];
  const live = nodes.filter(({ state }) => state === "live");
  const isDrainStuck = live.every(({ slots }) => slots === 0) && live.some(({ openingCount }) => openingCount > 0);
  return isDrainStuck ? [...notes, "every running node has 0 slots, so none can be drained; raise one with set-slots"] : notes;
}

function noteOn({ nodeId, state, heartbeatAgeMs }: Node): string | null {
  if (state === "ended") return `node ${nodeId} is not running: it was stopped, or died and was recovered`;
  if (state === "fenced") return `node ${nodeId} is fenced: its streams are unavailable until it is recovered`;
  if (heartbeatAgeMs === null || heartbeatAgeMs < OWNER_SILENCE_MS) return null;
  return `node ${nodeId} has sent no heartbeat for ${Math.floor(heartbeatAgeMs / 1000)} s`;
}

function unreachableNote({ nodeId, advertisedAddress, unreachableFrom }: Node): string | null {
  if (unreachableFrom.length === 0) return null;
  const peers = `${unreachableFrom.length === 1 ? "node" : "nodes"} ${unreachableFrom.join(", ")}`;
  const problem = `node ${nodeId} is unreachable at ${toPlainLine(textOrDash(advertisedAddress))} from ${peers}`;
  return `${problem}, and gets no streams from there; check its --http-address, the firewall and TLS`;
}

function describeLoad({ state, heartbeatAgeMs, openStreams, backlogBytes, appliedIndex, recoveringNode }: Node): string {
  return `  state=${state} heartbeatAgeMs=${heartbeatAgeMs} inUse=${openStreams} backlog=${backlogBytes} appliedIndex=${appliedIndex} recovers=${recoveringNode ?? "-"}`;
}
