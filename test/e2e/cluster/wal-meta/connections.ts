/** Tells the nodes' database connections apart by their application name, so that a test can cut those of one node. */
import type { PostgresServer } from "../../../../scripts/postgres.ts";

/** Returns the parameter for a node's database URL. */
export function connectionNameOf(nodeId: number): string {
  return `application_name=node-${nodeId}`;
}

/** Ends the connections that these nodes have now, and throws if there are none. The nodes may connect again. */
export async function cutConnections(server: PostgresServer, database: string, nodeIds: readonly number[]): Promise<void> {
  const sql = server.client(database);
  try {
    const names = nodeIds.map((nodeId) => `node-${nodeId}`);
    const ended = await sql`
      SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name IN ${sql(names)}`;
    if (ended.length === 0) throw new Error(`found no connection of ${names.join(", ")}`);
  } finally {
    await sql.end();
  }
}
