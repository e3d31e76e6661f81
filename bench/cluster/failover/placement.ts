/** Puts all streams on one node. It uses slots, because the hidden streams of coordinators cannot be moved by name. */
import { SLOTS_MAX } from "../../../src/domain/limits.ts";
import type { PostgresCluster } from "../../../test/e2e/cluster/postgres-cluster.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { fetchJson } from "../../lib/local-cluster.ts";

const MOVE_MS_MAX = 120_000;

interface NodeCounts {
  readonly nodeId: number;
  readonly openingCount: number;
  readonly placedCount: number;
}

/** The other nodes end up with a slot each, so that they can take over, while the balancer has no reason to move anything to them. */
export async function moveAllTo(cluster: PostgresCluster, ownerId: number): Promise<void> {
  const setSlots = (nodeId: number, slots: number) =>
    fetchJson(`${adminUrlOf(cluster, ownerId)}/nodes/${nodeId}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ slots }),
    });
  const otherIds = cluster.nodes.map((_, at) => at + 1).filter((nodeId) => nodeId !== ownerId);
  await setSlots(ownerId, SLOTS_MAX);
  for (const nodeId of otherIds) await setSlots(nodeId, 0);
  await eventually(`node ${ownerId} owns all streams`, () => ownsAll(cluster, ownerId), MOVE_MS_MAX);
  for (const nodeId of otherIds) await setSlots(nodeId, 1);
}

export async function assertOwnsAll(cluster: PostgresCluster, ownerId: number): Promise<void> {
  const { streamCount } = await fetchJson<{ streamCount: number }>(`${adminUrlOf(cluster, ownerId)}/cluster`);
  const ownedCount = (await countsOf(cluster, ownerId)).find(({ nodeId }) => nodeId === ownerId)?.openingCount;
  if (ownedCount !== streamCount) throw new Error(`node ${ownerId} owns only ${ownedCount} of ${streamCount} streams`);
}

async function ownsAll(cluster: PostgresCluster, ownerId: number): Promise<boolean> {
  const nodes = await countsOf(cluster, ownerId);
  return nodes.every(({ nodeId, openingCount, placedCount }) => placedCount === 0 && (nodeId === ownerId || openingCount === 0));
}

async function countsOf(cluster: PostgresCluster, nodeId: number): Promise<readonly NodeCounts[]> {
  return (await fetchJson<{ nodes: NodeCounts[] }>(`${adminUrlOf(cluster, nodeId)}/nodes`)).nodes;
}

function adminUrlOf(cluster: PostgresCluster, nodeId: number): string {
  return `http://127.0.0.1:${cluster.node(nodeId).ports.admin}/admin`;
}
