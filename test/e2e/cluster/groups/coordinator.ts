import { eventually } from "../../../support/eventually.ts";
import { HttpConnection } from "../http-connection.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";

const WAIT_MS_MAX = 120_000;

/** Returns the id of the node that describes the group without a redirect. */
export async function findCoordinator(cluster: PostgresCluster, group: string): Promise<number> {
  let nodeId = 0;
  const isCoordinator = async () => {
    nodeId = (nodeId % cluster.nodes.length) + 1;
    const connection = new HttpConnection(cluster.node(nodeId).ports.pico);
    const response = await connection.request({ method: "GET", path: `/_groups/${group}` });
    connection.close();
    return response?.status === 200;
  };
  await eventually("a node coordinates the group", isCoordinator, WAIT_MS_MAX);
  return nodeId;
}

/** A transfer cannot name a group, so this drains the coordinator's node until the group has moved. */
export async function moveCoordinator(cluster: PostgresCluster, group: string): Promise<void> {
  const nodeId = await findCoordinator(cluster, group);
  await setSlots(cluster, nodeId, 0);
  await eventually(`the group leaves node ${nodeId}`, async () => (await findCoordinator(cluster, group)) !== nodeId, WAIT_MS_MAX);
  await setSlots(cluster, nodeId, 1);
}

export async function setSlots(cluster: PostgresCluster, nodeId: number, slots: number): Promise<void> {
  const request = {
    method: "POST",
    path: `/admin/nodes/${nodeId}`,
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ slots }),
  };
  let attempts = 0;
  const isAccepted = async () => {
    const connection = new HttpConnection(cluster.node((attempts++ % cluster.nodes.length) + 1).ports.admin);
    const response = await connection.request(request);
    connection.close();
    return response?.status === 200;
  };
  await eventually(`node ${nodeId} has ${slots} slots`, isAccepted, WAIT_MS_MAX);
}
