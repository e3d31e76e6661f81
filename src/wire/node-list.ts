/** How a cluster names its nodes to a client (`docs/reference/cluster.md`, "Finding the nodes"). The same in both protocols. */

/** In a request, the version of the client's list. In a response, a newer list. */
export const NODES_HEADER = "pico-nodes";
/** In a request, the only cluster that may serve it. In the response to that or to a readiness probe, the node's cluster. */
export const CLUSTER_HEADER = "pico-cluster";
/** The version that a client without a list sends. */
export const NO_NODES = "none";

export const READY_PATH = "/_sys/ready";

const ISOLATED = "isolated";

export interface NodeList {
  readonly cluster: string;
  /** Changes whenever a node joins or leaves. */
  readonly version: string;
  /** The longest failover timeout among the nodes. */
  readonly failoverTimeoutMs: number;
  readonly urls: readonly string[];
}

/** What a node says about itself in response to a readiness probe. */
export interface NodeStatus {
  readonly cluster: string;
  readonly version: string;
  /** The node has lost the database, so it may know neither the owners of streams nor that it is fenced. */
  readonly isIsolated: boolean;
}

export function formatNodeList({ cluster, version, failoverTimeoutMs, urls }: NodeList): string {
  return [cluster, version, failoverTimeoutMs, ...urls].join(" ");
}

/** Returns null if the header is missing or malformed. */
export function parseNodeList(header: string | null): NodeList | null {
  const [cluster, version, timeout = "", ...urls] = header?.split(" ") ?? [];
  return cluster && version && /^\d+$/.test(timeout) ? { cluster, version, failoverTimeoutMs: Number(timeout), urls } : null;
}

export function formatNodeStatus({ cluster, version, isIsolated }: NodeStatus): string {
  return isIsolated ? `${cluster} ${version} ${ISOLATED}` : `${cluster} ${version}`;
}

/** Returns null if the header is missing or malformed. */
export function parseNodeStatus(header: string | null): NodeStatus | null {
  const [cluster, version, state] = header?.split(" ") ?? [];
  return cluster && version ? { cluster, version, isIsolated: state === ISOLATED } : null;
}
