/**
 * Chooses the id of a node that runs with `--node-id auto`.
 *
 * The node picks the lowest free id of the automatic range when it has loaded the metadata, and the command log decides: `register`
 * is a compare-and-set on the id's last epoch. A node that loses has served nothing, and opens again with the next free id.
 *
 * Invariant: an automatic node registers only under an id whose registrations have all ended. It therefore fences no node by
 * registering, and a node that died is recovered by ordinary failover, which frees its id. Reusing the lowest id bounds everything
 * that is kept per id (node entries, node markers, heartbeat rows) by the number of ids that were in use at the same time.
 */

import { PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { View } from "../../metadata/state/view.ts";
import { AUTOMATIC_NODE_ID_MAX, AUTOMATIC_NODE_ID_MIN } from "../config/node-id.ts";

type Registrations = Pick<View, "unendedRegistrations">;

/** Another node registered the chosen id first. */
export class NodeIdTakenError extends Error {
  constructor(readonly nodeId: number) {
    super(`another node has registered as node ${nodeId}`);
  }
}

/** Throws `settings` if the whole range is in use. */
export function lowestFreeNodeId(view: Registrations): number {
  const used = usedNodeIds(view);
  for (let nodeId = AUTOMATIC_NODE_ID_MIN; nodeId <= AUTOMATIC_NODE_ID_MAX; nodeId++) if (!used.has(nodeId)) return nodeId;
  throw new PicoError(
    "settings",
    `all automatic node ids (${AUTOMATIC_NODE_ID_MIN} to ${AUTOMATIC_NODE_ID_MAX}) belong to running or unrecovered nodes; give this node a number with --node-id`,
    { flag: "--node-id", isStartup: true },
  );
}

/** Throws `NodeIdTakenError` if the id has a live or fenced registration. */
export function assertNodeIdFree(view: Registrations, nodeId: number): void {
  if (usedNodeIds(view).has(nodeId)) throw new NodeIdTakenError(nodeId);
}

function usedNodeIds(view: Registrations): ReadonlySet<number> {
  return new Set([...view.unendedRegistrations()].map(({ name }) => name.nodeId));
}

/**
 * Repeats `start`, which opens and starts a node, until the node gets its id. `discard` releases what a lost attempt opened. An
 * attempt is lost only because another node has registered, so some node always makes progress.
 */
export async function retryWhileIdTaken<Started>(
  log: Logger,
  start: () => Promise<Started>,
  discard: () => Promise<void> | void,
): Promise<Started> {
  for (;;) {
    try {
      return await start();
    } catch (error) {
      if (!(error instanceof NodeIdTakenError)) throw error;
      log.info("another node took the chosen node id; choosing again", { takenNodeId: error.nodeId });
      await discard();
    }
  }
}
