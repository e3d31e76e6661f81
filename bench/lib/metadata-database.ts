/** Opens the metadata benchmark's database. Its location is a single string, so that it can be passed to a child process. */
import { POSTGRES_DATABASE, POSTGRES_PASSWORD, POSTGRES_USER } from "../../scripts/postgres.ts";
import { openPostgresStore } from "../../src/io/sql/postgres/open.ts";
import type { SqlStore } from "../../src/io/sql/sql-store.ts";
import { SqliteStore } from "../../src/io/sql/sqlite/sqlite-store.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { silentLogger } from "../../src/lib/telemetry/log.ts";
import { MetadataLog } from "../../src/metadata/metadata-log.ts";

/** `postgres:PORT` for a server started by `scripts/postgres.ts`, or the path of a SQLite file. */
export type DatabaseLocation = string;

export async function openMetadata(location: DatabaseLocation): Promise<{ readonly log: MetadataLog; readonly store: SqlStore }> {
  const store = await storeAt(location);
  const onFatal = (error: unknown) => {
    console.error(error);
    process.exit(1);
  };
  return { store, log: await MetadataLog.open({ store, clock: systemClock, random: systemRandom, logger: silentLogger, onFatal }) };
}

async function storeAt(location: DatabaseLocation): Promise<SqlStore> {
  const port = /^postgres:(\d+)$/.exec(location)?.[1];
  if (port === undefined) return new SqliteStore({ path: location, clock: systemClock });
  return openPostgresStore({
    config: {
      hosts: [{ host: "127.0.0.1", port: Number(port) }],
      database: POSTGRES_DATABASE,
      user: POSTGRES_USER,
      password: POSTGRES_PASSWORD,
      tls: { mode: "disable", rootCertificatePath: null, certificatePath: null, keyPath: null },
      connectionsMax: 4,
      connectTimeoutMs: 20_000,
      applicationName: "pico-bench",
      synchronousCommit: "on",
    },
    clock: systemClock,
    random: systemRandom,
  });
}
