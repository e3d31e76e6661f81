/**
 * The ids of nodes that run with `--node-id auto`, and what such a node requires. They have a range of their own, so an automatic
 * node never holds the id that a numbered node needs later.
 */
import { PicoError } from "../../lib/errors.ts";
import type { Settings } from "./settings.ts";

export const AUTOMATIC_NODE_ID_MIN = 1_000_001;
export const AUTOMATIC_NODE_ID_MAX = 1_099_999;

export function isAutomaticNodeId(nodeId: number): boolean {
  return nodeId >= AUTOMATIC_NODE_ID_MIN && nodeId <= AUTOMATIC_NODE_ID_MAX;
}

/**
 * Throws `settings` unless a replacement on an empty machine could recover this node. An automatic node never comes back under its
 * old id to replay a WAL, so other nodes must be able to reach all of its state. `origin` is the flag or variable that says `auto`.
 */
export function assertReplaceable(settings: Pick<Settings, "nodeEpoch" | "metadata" | "storage" | "wal">, origin: string): void {
  const problem = whyNotReplaceable(settings);
  if (problem !== null) throw new PicoError("settings", `${origin} "auto" ${problem}`, { flag: origin, isStartup: true });
}

function whyNotReplaceable({ nodeEpoch, metadata, storage, wal }: Parameters<typeof assertReplaceable>[0]): string | null {
  const alternative = "or give each node a number";
  if (nodeEpoch !== null) return `cannot be combined with --node-epoch, which belongs to one node id; omit --node-epoch, ${alternative}`;
  if (metadata.kind !== "postgres") {
    return `needs a database that all replicas share, but the metadata is in SQLite; use --meta-url postgres://…, ${alternative}`;
  }
  if (storage.kind === "memory") {
    return `needs a store that all replicas share, but --storage is in memory; use --storage s3://…, ${alternative}`;
  }
  if (wal.kind === "bucket" || wal.kind === "postgres") return null;
  const location = wal.kind === "local" ? `on this machine's disk (${wal.directory})` : "in memory";
  return `needs a write-ahead log that other nodes can recover, but it is ${location}; use --wal s3://… or --wal meta, ${alternative}`;
}

/** Returns a warning if the node was given a number from the automatic range, or null otherwise. */
export function automaticRangeWarning({ nodeId, isNodeIdAutomatic }: Pick<Settings, "nodeId" | "isNodeIdAutomatic">): string | null {
  if (isNodeIdAutomatic === true || !isAutomaticNodeId(nodeId)) return null;
  const range = `${AUTOMATIC_NODE_ID_MIN} to ${AUTOMATIC_NODE_ID_MAX}`;
  return `--node-id ${nodeId} is in the range of --node-id auto (${range}), so an automatic node may take it while this node is stopped; give a permanent node an id outside that range`;
}

/**
 * Throws `settings` for an automatic node without `--storage`. Such nodes usually run on disks that a deploy discards, so the operator
 * must name a directory to show that it persists.
 */
export function rejectImpliedStorage({ storage }: Pick<Settings, "storage">, origin: string): void {
  if (storage.kind !== "file") return;
  const problem = `needs --storage, because the records would be in ${storage.directory}, and lost if a deploy discards that disk`;
  const remedy = `use --storage s3://…, or --storage=${storage.id}@file://${storage.directory} if all replicas share that directory and it persists`;
  throw new PicoError("settings", `${origin} "auto" ${problem}; ${remedy}`, { flag: origin, isStartup: true });
}
