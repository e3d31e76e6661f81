/** A real Postgres primary with a standby. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type PostgresServer, startPostgres } from "../../../../scripts/postgres.ts";
import { giveToUnprivilegedUser, makeReachableDirectory } from "../../../../scripts/unprivileged.ts";
import { eventually } from "../../../support/eventually.ts";

export interface ReplicatedPostgres extends AsyncDisposable {
  /** Lists both servers. */
  readonly url: string;
  /** Lets the standby catch up, and then stops the replication, so that it lacks all later commits. */
  detachStandby(): Promise<void>;
  /** Kills the primary, and promotes the standby once `duringOutage` has resolved. */
  failOver(duringOutage?: () => Promise<void>): Promise<void>;
}

export async function startReplicatedPostgres(mode: "sync" | "async" = "sync"): Promise<ReplicatedPostgres> {
  await using cleanup = new AsyncDisposableStack();
  const stop = (server: PostgresServer): Promise<void> => server.stop();
  const directory = cleanup.adopt(makeReachableDirectory("pico-standby-"), (path) => rmSync(path, { recursive: true }));
  const primary = cleanup.adopt(await startPostgres(), stop);
  // A copy of a stopped server serves as the base backup, because the embedded package has no pg_basebackup.
  await primary.halt("SIGINT");
  const data = join(directory, "data");
  await Bun.$`cp -a ${primary.dataPath} ${data}`;
  writeFileSync(join(data, "standby.signal"), "");
  giveToUnprivilegedUser(join(data, "standby.signal"));
  if (mode === "sync") writeFileSync(join(primary.dataPath, "postgresql.auto.conf"), "synchronous_standby_names = 'db2'\n");
  await primary.resume();
  const standby = cleanup.adopt(await startPostgres(data, [`primary_conninfo=${primary.url()}?application_name=db2`]), stop);
  await eventually(
    "the standby is attached",
    async () => (await countRows(primary, `SELECT FROM pg_stat_replication WHERE sync_state = '${mode}'`)) > 0,
  );
  let isDetached = false;
  const owned = cleanup.move();
  return {
    url: primary.url().replace(`:${primary.port}/`, `:${primary.port},127.0.0.1:${standby.port}/`),
    async detachStandby() {
      const caughtUp = "SELECT FROM pg_stat_replication WHERE flush_lsn >= pg_current_wal_flush_lsn()";
      await eventually("the standby has caught up", async () => (await countRows(primary, caughtUp)) > 0);
      await standby.halt("SIGINT");
      isDetached = true;
    },
    async failOver(duringOutage) {
      await primary.halt("SIGKILL");
      await duringOutage?.();
      if (isDetached) await standby.resume();
      if ((await countRows(standby, "SELECT WHERE pg_promote()")) === 0) throw new Error("the standby was not promoted");
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function countRows(server: PostgresServer, query: string): Promise<number> {
  const client = server.client();
  try {
    return (await client.unsafe(query)).length;
  } finally {
    await client.end();
  }
}
