/** With `--wal meta`, a node trusts a heartbeat for a second, which a slow database uses up before it has accepted the heartbeat. */
import { expect, test } from "bun:test";
import postgres from "postgres";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 240_000;
const WAIT_MS_MAX = 90_000;

const SLOW_WRITES = `
  CREATE FUNCTION pico.be_slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1.2); RETURN NULL; END $$;
  CREATE TRIGGER slow AFTER UPDATE ON pico.heartbeats FOR EACH ROW EXECUTE FUNCTION pico.be_slow();
  CREATE TRIGGER slow AFTER INSERT ON pico.wal_segments FOR EACH ROW EXECUTE FUNCTION pico.be_slow();`;

describeOnPostgres("a database whose commits take 1.2 s", (server) => {
  test(
    "still lets a node serve appends and reads",
    async () => {
      const url = server().url(await server().makeDatabase());
      await using folder = await makeTemporaryFolder();
      await using node = await TestNode.create();
      await node.start("--meta-url", url, "--wal", "meta?allowUnsafe=true", "--storage", `1@file://${folder.path}`);
      await node.create("/s");
      const admin = postgres(url, { max: 1 });
      await admin.unsafe(SLOW_WRITES).finally(() => admin.end());
      // This takes more than a second, so no heartbeat from before the triggers is trusted afterwards.
      expect((await node.append("/s", "one;")).status).toBe(200);
      await eventually("a read is served", async () => (await node.read("/s")).body.toString() === "one;", WAIT_MS_MAX);
      await node.process.kill();
    },
    TEST_MS,
  );
});
