/** Three nodes with `--wal meta` under a steady load, on their own Postgres and MinIO. */
import { startMinio } from "../../../../scripts/minio.ts";
import { POSTGRES_DATABASE, type PostgresServer, startPostgres } from "../../../../scripts/postgres.ts";
import { type Pgbouncer, startPgbouncer } from "../../../support/pgbouncer.ts";
import type { Program } from "../node-process.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { connectionNameOf } from "../wal-meta/connections.ts";
import { SteadyLoad } from "./steady-load.ts";

/** Three nodes can open more connections than the default pool of 20, and the rest would wait in vain. */
const POOLER_SETTINGS = ["pool_mode = session", "default_pool_size = 60"];

export interface Stage extends AsyncDisposable {
  readonly cluster: PostgresCluster;
  readonly database: PostgresServer;
  /** Null if the nodes connect directly. */
  readonly pooler: Pgbouncer | null;
  readonly load: SteadyLoad;
}

export async function startStage(program: Program, isPooled: boolean): Promise<Stage> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const database = stack.adopt(await startPostgres(), (server) => server.stop());
  const pooler = isPooled ? stack.adopt(await startPgbouncer(database, POOLER_SETTINGS), (server) => server.stop()) : null;
  const metadata = (nodeId: number): string =>
    database.url(POSTGRES_DATABASE, connectionNameOf(nodeId)).replace(`:${database.port}/`, `:${(pooler ?? database).port}/`);
  const stores = { metadata, storage: minio.uri("/steady"), environment: minio.environment };
  const cluster = stack.use(await PostgresCluster.start({ ...stores, program, flagsOf: () => ["--wal", "meta"] }));
  const load = stack.use(await SteadyLoad.create(cluster));
  const owned = stack.move();
  return { cluster, database, pooler, load, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
