/** A child process that simulates a frozen node. It locks the row that serializes inserts, and the test then stops it with a signal. */

import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { PostgresSession } from "../../../../src/io/sql/postgres/session.ts";
import { systemClock } from "../../../../src/lib/clock.ts";

const config = JSON.parse(process.argv[2] ?? "") as PostgresConfig;
const session = await PostgresSession.open({ config, clock: systemClock });
await session.transaction({ name: "freezing", mayCommit: true }, "write", async (transaction) => {
  await transaction.query("SELECT 1 FROM pico.log_lock FOR UPDATE");
  console.log("locked");
  await new Promise(() => {});
});
