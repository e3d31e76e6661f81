/** Under root the test server runs as `nobody`, who cannot enter a directory such as `/root`. */
import { expect, test } from "bun:test";
import { chmodSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { isPostgresThere, POSTGRES_HOME, startPostgres } from "../../../../scripts/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

test.skipIf(!isPostgresThere() && process.env.CI === undefined)(
  "Postgres starts although its installation and TMPDIR are in a private directory",
  async () => {
    await using folder = await makeTemporaryFolder();
    chmodSync(folder.path, 0o700);
    const home = join(folder.path, "postgres");
    symlinkSync(POSTGRES_HOME, home);
    const { TMPDIR } = process.env;
    process.env.TMPDIR = folder.path;
    const server = await startPostgres(null, ["fsync=off"], home).finally(() => {
      if (TMPDIR === undefined) delete process.env.TMPDIR;
      else process.env.TMPDIR = TMPDIR;
    });
    const client = server.client();
    try {
      expect([...(await client`SELECT 1 AS one`)]).toEqual([{ one: 1 }]);
    } finally {
      await client.end();
      await server.stop();
    }
  },
  120_000,
);
