/** Runs tests against a real Postgres. If it is not installed, they are skipped with the reason, or fail if `CI` is set. */
import { afterAll, beforeAll, describe, test } from "bun:test";
import type { Sql } from "postgres";
import {
  isPostgresThere,
  POSTGRES_HOME,
  POSTGRES_MISSING,
  POSTGRES_TOOLS_HOME,
  POSTGRES_TOOLS_MISSING,
  type PostgresServer,
  startPostgres,
} from "../../scripts/postgres.ts";
import { eventually } from "./eventually.ts";

/** Like `describe`, but starts Postgres before the first test and stops it after the last. */
export function describeOnPostgres(name: string, define: (server: () => PostgresServer) => void): void {
  describeOnInstallation(name, isPostgresThere() ? POSTGRES_HOME : null, POSTGRES_MISSING, define);
}

/** Like `describeOnPostgres`, for tests that use Postgres's dump and restore tools. `home` is the directory that contains `bin/pg_dump`. */
export function describeWithPostgresTools(name: string, define: (server: () => PostgresServer, home: string) => void): void {
  const home = POSTGRES_TOOLS_HOME;
  describeOnInstallation(name, home, POSTGRES_TOOLS_MISSING, (server) => define(server, home ?? ""));
}

/** Makes commits wait for synchronous standbys with these names, which do not exist. An empty string ends the waiting. */
export async function setStandbys(server: PostgresServer, names: string): Promise<void> {
  const admin = server.client();
  try {
    await admin.unsafe(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`);
    await admin`SELECT pg_reload_conf()`;
    // Commits wait only once the checkpointer has read the setting, which can be after a session shows it.
    await eventually(async () => (await doesCommitWait(server, admin)) === (names !== ""));
  } finally {
    await admin.end();
  }
}

/** Tests with a commit that changes no data, and cancels its wait. */
async function doesCommitWait(server: PostgresServer, admin: Sql): Promise<boolean> {
  const probe = server.client();
  try {
    const [session] = await probe`SELECT pg_backend_pid() AS pid`;
    const commit = probe`SELECT pg_logical_emit_message(true, 'probe', '')`.then(() => "done");
    while ((await Promise.race([commit, Bun.sleep(5)])) !== "done") {
      const waits = await admin`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = ${session?.pid} AND wait_event = 'SyncRep'`;
      if (waits.length > 0) return true;
    }
    return false;
  } finally {
    await probe.end({ timeout: 1 });
  }
}

function describeOnInstallation(name: string, home: string | null, missing: string, define: (server: () => PostgresServer) => void): void {
  if (home === null && process.env.CI !== undefined) {
    test(`${name}: a Postgres is there`, () => {
      throw new Error(missing);
    });
    return;
  }
  if (home === null) console.log(`skipped: ${name}: ${missing}`);
  describe.skipIf(home === null)(name, () => {
    let server: PostgresServer | null = null;
    beforeAll(async () => {
      // These tests never cut the power, and creating databases is faster without fsync.
      server = await startPostgres(null, ["fsync=off"], home ?? undefined);
    }, 90_000);
    afterAll(async () => {
      await server?.stop();
    }, 30_000);
    define(() => {
      if (server === null) throw new Error("Postgres runs during tests only");
      return server;
    });
  });
}
