/** Asks a node whether it is ready, and which cluster it belongs to. The request has no token, because the address may be a stranger's. */
import { CLUSTER_HEADER, type NodeStatus, parseNodeStatus, READY_PATH } from "../../wire/node-list.ts";
import { Deadline } from "../core/async/deadline.ts";
import type { ClientSeams } from "../core/environment.ts";

export const PROBE_TIMEOUT_MS = 2000;

export interface ProbeResult {
  /** False if the node is starting or stopping, or is cut off from the store or the database. */
  readonly isFit: boolean;
  /** Null for a node of 0.11.0, and for any other server. */
  readonly status: NodeStatus | null;
  /** It has responded as a node of 0.11.0 does. */
  readonly mayBeOldNode: boolean;
}

/** Returns null if no node responds. */
export async function probe({ fetch, clock }: ClientSeams, address: string, signal?: AbortSignal): Promise<ProbeResult | null> {
  const deadline = new Deadline(clock, signal);
  deadline.set(PROBE_TIMEOUT_MS);
  try {
    const init = { method: "GET", headers: new Headers(), redirect: "manual", priority: "high", signal: deadline.signal } as const;
    const response = await fetch(address + READY_PATH, init);
    await response.body?.cancel();
    // A gateway gives these in place of a node.
    if (response.status === 502 || response.status === 504) return null;
    const status = parseNodeStatus(response.headers.get(CLUSTER_HEADER));
    const mayBeOldNode = status === null && (response.status === 200 || response.status === 503);
    return { isFit: response.status < 500 && !status?.isIsolated, status, mayBeOldNode };
  } catch {
    // The reason does not matter to the choice of a node. The request that has led here reports its own.
    return null;
  } finally {
    deadline.end();
  }
}
