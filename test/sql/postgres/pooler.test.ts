/** Connections through a real pgbouncer are rejected with advice, whether it rejects or silently drops the session settings. */
import { expect, test } from "bun:test";
import { systemClock } from "../../../src/lib/clock.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { isPermanentPostgresError } from "../../../src/sql/postgres/errors.ts";
import { PostgresStore } from "../../../src/sql/postgres/postgres-store.ts";
import { PGBOUNCER_MISSING, PGBOUNCER_PATH, startPgbouncer } from "../../support/pgbouncer.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { clearDatabase, testPostgresConfig } from "./test-database.ts";

const IDENTITY = "d".repeat(32);
/** The startup parameters that pgbouncer is configured to accept and ignore. */
const IGNORED =
  "ignore_startup_parameters = client_min_messages, statement_timeout, lock_timeout, idle_in_transaction_session_timeout, default_transaction_isolation, bytea_output, synchronous_commit, tcp_keepalives_idle, tcp_keepalives_interval, tcp_keepalives_count";

const isSkipped = PGBOUNCER_PATH === null && process.env.CI === undefined;
if (isSkipped) console.log(`skipped: Postgres behind a pooler: ${PGBOUNCER_MISSING}`);

describeOnPostgres("Postgres behind a pooler", (server) => {
  for (const mode of ["transaction", "session"]) {
    for (const isQuiet of [false, true]) {
      test.skipIf(isSkipped)(`rejects a pooler in ${mode} mode that ${isQuiet ? "drops" : "rejects"} session timeouts`, async () => {
        await clearDatabase(server());
        const pooler = await startPgbouncer(server(), [`pool_mode = ${mode}`, ...(isQuiet ? [IGNORED] : [])]);
        const config = testPostgresConfig(server(), { hosts: [{ host: "127.0.0.1", port: pooler.port }] });
        const store = new PostgresStore({ config, clock: systemClock, random: systemRandom });
        try {
          const error: unknown = await store.open(IDENTITY).catch((caught: unknown) => caught);
          expect(error).toMatchObject({ message: expect.stringContaining("connect to the server directly") });
          expect(isQuiet ? error : isPermanentPostgresError(error)).toEqual(
            isQuiet ? expect.objectContaining({ code: "incompatible" }) : true,
          );
          const client = server().client();
          expect(await client`SELECT to_regnamespace('pico') IS NULL AS is_untouched`).toMatchObject([{ is_untouched: true }]);
          await client.end();
        } finally {
          await store.close();
          await pooler.stop();
        }
      });
    }
  }
});
