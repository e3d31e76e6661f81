import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import type { Logger } from "../../../src/lib/telemetry/log.ts";
import { startResponseDropper } from "../../io/sql/postgres/answer-cutter.ts";
import { testPostgresConfig } from "../../io/sql/postgres/test-database.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { noted } from "../../support/noted-log.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { silentLog } from "../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

test("startup waits for another process that is creating the database file", async () => {
  await using directory = await makeTemporaryFolder();
  const path = `${directory.path}/meta.db`;
  // SQLite ignores its busy timeout when it switches a file to WAL mode.
  using other = new Database(path);
  other.run("BEGIN IMMEDIATE");
  const waits: string[] = [];
  const log: Logger = {
    ...silentLog,
    warn(message, fields) {
      waits.push(`${message}: ${fields?.error}`);
      if (other.inTransaction) other.run("COMMIT");
    },
  };
  await using node = await MemoryNode.start({ metadata: { kind: "sqlite-file", path } }, log);
  expect((await fetch(`${node.admin}/ready`)).status).toBe(200);
  expect(waits).toEqual([expect.stringMatching(/retrying.+another process/)]);
});

test("startup fails if the database file cannot be created", async () => {
  await using directory = await makeTemporaryFolder();
  await Bun.write(`${directory.path}/file`, "");
  const start = MemoryNode.start({ metadata: { kind: "sqlite-file", path: `${directory.path}/file/meta.db` } });
  expect(await start.then(() => null, String)).toMatch(/file/);
});

describeOnPostgres("a node that loads its metadata from Postgres", (server) => {
  test("starts even if a response is lost at each step", async () => {
    const wire = await startResponseDropper(server().port);
    try {
      const { log, lines } = noted();
      const config = testPostgresConfig(server(), { hosts: [{ host: "127.0.0.1", port: wire.port }] });
      const steps = ["FROM pg_catalog.pg_class", "pg_advisory_xact_lock", "pico.snapshot_head", "SELECT pico.now_ms()", "WITH bounds"];
      const uncut = wire.dropResponsesTo(steps);
      await using node = await MemoryNode.start({ metadata: { kind: "postgres", config } }, log);
      expect((await fetch(`${node.admin}/ready`)).status).toBe(200);
      expect(uncut).toEqual([]);
      expect(lines.filter(({ text }) => text.includes("cannot reach the database yet")).length).toBeGreaterThan(1);
    } finally {
      wire.close();
    }
  }, 180_000);
});
