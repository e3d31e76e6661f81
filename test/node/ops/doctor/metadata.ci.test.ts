/** `pico doctor` fails on a snapshot or command log if and only if startup does. */
import { Database } from "bun:sqlite";
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../../src/cli/server/serve-settings.ts";
import { openPostgresStore } from "../../../../src/io/sql/postgres/open.ts";
import { SqliteStore } from "../../../../src/io/sql/sqlite/sqlite-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { messageOf } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { loadState } from "../../../../src/metadata/log/snapshot-loader.ts";
import { Snapshotter } from "../../../../src/metadata/log/snapshotter.ts";
import { LogTailer } from "../../../../src/metadata/log/tailer.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { startNode } from "../../../../src/node/node.ts";
import { runChecks } from "../../../../src/node/ops/doctor/doctor.ts";
import type { Finding } from "../../../../src/node/ops/doctor/finding.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

interface TestDatabase {
  readonly url: string;
  execute(statement: string): Promise<void>;
}

/** Writes a snapshot of the whole log, as a node does once enough commands have accumulated. */
async function writeSnapshot({ metadata }: Settings): Promise<void> {
  const clock = systemClock;
  const store =
    metadata.kind === "postgres"
      ? await openPostgresStore({ config: metadata.config, clock, random: systemRandom })
      : new SqliteStore({ path: metadata.kind === "sqlite-file" ? metadata.path : "", clock, onWarning: () => {} });
  try {
    await store.open("0".repeat(32));
    const state = await loadState(store);
    await new LogTailer({ store, state, clock, onApplied: () => {}, onRead: () => {}, onFatal: () => {} }).read();
    expect(await new Snapshotter({ store, state, clock }, 0).write()).toBe(true);
  } finally {
    await store.close();
  }
}

function defineTests(open: (directory: string) => Promise<TestDatabase>, garbage: string): void {
  test.each([
    ["an intact database", [], "ok"],
    ["a log row with a bad checksum", [`UPDATE log SET payload = ${garbage} WHERE log_index = (SELECT max(log_index) FROM log)`], "fail"],
    ["a missing log row", ["DELETE FROM log WHERE log_index = (SELECT snapshot_index + 1 FROM snapshot_head)"], "fail"],
    ["a corrupt snapshot row", [`UPDATE snapshot_rows SET value = ${garbage}`], "fail"],
    ["a missing snapshot row", ["DELETE FROM snapshot_rows WHERE key = (SELECT max(key) FROM snapshot_rows)"], "fail"],
    ["a snapshot of another log", [`UPDATE snapshot_head SET row_id = '${"f".repeat(32)}'`], "fail"],
  ] as const)("%s", async (_, statements, level) => {
    await using temporary = await makeTemporaryFolder();
    const database = await open(temporary.path);
    const listeners = ["--listen", "--ds-listen", "--admin-listen"].map((flag) => [flag, ["127.0.0.1:0"]] as const);
    const flags = new Map<string, readonly string[]>([...listeners, ["--data-dir", [temporary.path]], ["--meta-url", [database.url]]]);
    const settings = readServeSettings(new FlagValues(flags, {}), "/nowhere");
    const startAndStop = async () => {
      const node = await startNode(settings, silentLog, new AbortController().signal);
      await fetch(`http://${node.addresses.pico}/s`, { method: "PUT" });
      await node.stop("the test is over");
    };
    await startAndStop();
    await writeSnapshot(settings);
    await startAndStop();
    for (const statement of statements) await database.execute(statement);

    const findings: Finding[] = await Array.fromAsync(runChecks(settings, systemClock));
    const finding = findings.find(({ what }) => what === "command log");
    expect(finding?.level).toBe(level);
    const startFailure = await startAndStop().then(() => null, messageOf);
    expect(startFailure === null).toBe(level === "ok");
    if (level === "fail") expect(finding?.detail).toMatch(/^pico serve would not start: .*restore/);
  });
}

describe("on SQLite, doctor agrees with a start about", () => {
  defineTests(
    async (directory) => {
      const path = join(directory, "meta.db");
      const execute = async (statement: string) => {
        using database = new Database(path);
        database.run(statement);
      };
      return { url: `sqlite:${path}`, execute };
    },
    `x'${"01".repeat(40)}'`,
  );
});

describeOnPostgres("on Postgres, doctor agrees with a start about", (server) => {
  defineTests(
    async () => {
      const name = await server().makeDatabase();
      const execute = async (statement: string) => {
        const client = server().client(name);
        try {
          await client.unsafe(`SET search_path = pico; ${statement}`);
        } finally {
          await client.end();
        }
      };
      return { url: server().url(name), execute };
    },
    `decode('${"01".repeat(40)}', 'hex')`,
  );
});
