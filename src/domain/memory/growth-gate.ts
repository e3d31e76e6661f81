/**
 * Decides whether a request may add lasting state, such as a stream or a token. Every node holds all metadata, and may have to take over
 * any coordinator, so the state must fit every live node.
 *
 * The measured level covers all kinds of state. But a peer's level arrives a second or two late, and a burst of creates can fill a node
 * faster than that. So streams are also counted against each node's limit (`stream-capacity.ts`).
 *
 * Check before proposing a command, never when applying it: all nodes must apply it alike. Do not check what a node creates to finish
 * work that it has accepted, because nothing would drain without that.
 */
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { formatBytes } from "../../lib/format-count.ts";
import type { MemoryLevel } from "./memory-level.ts";
import { streamBytesMaxOf } from "./stream-capacity.ts";

const RETRY_AFTER_SECONDS = 5;

/** What a node tells its peers about its memory. */
export interface MemoryReport {
  readonly level: MemoryLevel;
  readonly limitBytes: number;
}

export interface NodeMemory extends MemoryReport {
  readonly nodeId: number;
}

export interface GrowthGateDeps {
  /** The live nodes whose limits are known, including this one. */
  readonly nodes: () => Iterable<NodeMemory>;
  /** See `View.streamBytes`. */
  readonly streamBytes: () => number;
}

export class GrowthGate {
  constructor(private readonly deps: GrowthGateDeps) {}

  get isOpen(): boolean {
    return this.#findFullNode() === null;
  }

  /** Throws `unavailable` if a node has no room. `what` names the new state, as in "topic /orders". */
  check(what: string): void {
    const node = this.#findFullNode();
    if (node === null) return;
    const { nodeId, level, limitBytes } = node;
    const memory = `the memory of node ${nodeId} (${formatBytes(limitBytes)})`;
    const advice =
      level === "full"
        ? `${memory} is full; drain or purge backlogs, delete unused streams, topics or queues`
        : `the cluster's streams fill ${memory}; delete unused streams, topics or queues`;
    throw new PicoError("unavailable", `cannot add ${what}, because ${advice}, or give the node more memory`, {
      retryAfterSeconds: RETRY_AFTER_SECONDS,
      subcode: "overloaded",
      fullNodeId: nodeId,
    });
  }

  #findFullNode(): NodeMemory | null {
    const streamBytes = this.deps.streamBytes();
    for (const node of this.deps.nodes()) {
      if (node.level === "full" || streamBytes >= streamBytesMaxOf(node.limitBytes)) return node;
    }
    return null;
  }
}

/** For a service that runs without a node. */
export const UNLIMITED_GROWTH: GrowthGate = new GrowthGate({ nodes: () => [], streamBytes: () => 0 });

export function isMemoryFull(error: unknown): boolean {
  return isPicoError(error, "unavailable") && error.details.fullNodeId !== undefined;
}
