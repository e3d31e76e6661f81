/**
 * Lends the tests' Postgres to pytest (`clients/python/tests/support/postgres.py`).
 *
 * For each line on stdin, it creates a database and prints its URL. The server stops when stdin ends, so it does not outlive a killed pytest.
 */
import { startPostgres } from "../../../scripts/postgres.ts";

const server = await startPostgres(null, ["fsync=off"]);
try {
  for await (const line of console) {
    if (line !== "") console.log(server.url(await server.makeDatabase()));
  }
} finally {
  await server.stop();
}
