/** `pico doctor` refuses a database and stores that do not fit together if and only if a start does. */
import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import fs from "node:fs/promises";
import { join } from "node:path";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../../src/cli/server/serve-settings.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { messageOf } from "../../../../src/lib/errors.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { startNode } from "../../../../src/node/node.ts";
import { runChecks } from "../../../../src/node/ops/doctor/doctor.ts";
import type { Finding } from "../../../../src/node/ops/doctor/finding.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS = 60_000;

function settingsOf(directory: string, given: Record<string, string> = {}): Settings {
  const ports = { "--listen": "127.0.0.1:0", "--ds-listen": "127.0.0.1:0", "--admin-listen": "127.0.0.1:0" };
  const all = { ...ports, "--data-dir": directory, "--failover-timeout-ms": "2000", ...given };
  return readServeSettings(new FlagValues(new Map(Object.entries(all).map(([flag, text]) => [flag, [text]])), {}), "/nowhere");
}

async function start(settings: Settings) {
  const node = await startNode(settings, silentLog, new AbortController().signal);
  return {
    append: () => fetch(`http://${node.addresses.pico}/s`, { method: "POST", headers: { "Pico-Create": "true" }, body: "record" }),
    [Symbol.asyncDispose]: async () => void (await node.stop("the test is over")),
  };
}

async function appendAndStop(settings: Settings): Promise<void> {
  await using node = await start(settings);
  expect((await node.append()).ok).toBe(true);
}

async function storesFinding(settings: Settings): Promise<Finding | undefined> {
  return (await Array.fromAsync(runChecks(settings, systemClock))).find(({ what }) => what === "stored data");
}

async function expectSameRefusal(settings: Settings, problem: string): Promise<void> {
  const finding = await storesFinding(settings);
  const refusal = await appendAndStop(settings).then(() => "it started", messageOf);
  expect(refusal).toContain(problem);
  expect(finding).toMatchObject({ level: "fail", detail: `pico serve would refuse to start: ${refusal}` });
}

test.each([
  ["off", "its command log lacks commands"],
  ["on", "Use the latest database"],
])(
  "a rolled-back SQLite database fails with the mirror %s",
  async (mirror, problem) => {
    await using temporary = await makeTemporaryFolder();
    const settings = settingsOf(temporary.path, { "--mirror": mirror });
    const path = join(temporary.path, "meta.db");
    await appendAndStop(settings);
    const older = await fs.readFile(path);
    await appendAndStop(settings);
    expect(await storesFinding(settings)).toEqual({ level: "ok", what: "stored data", detail: expect.any(String) });
    await fs.writeFile(path, older);
    await expectSameRefusal(settings, problem);
  },
  TEST_MS,
);

test(
  "the database of another cluster fails, and the message names the flag to change",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const other = join(temporary.path, "other");
    const own = join(temporary.path, "own");
    await appendAndStop(settingsOf(other));
    await appendAndStop(settingsOf(own));
    await expectSameRefusal(settingsOf(own, { "--meta-url": `sqlite:${join(other, "meta.db")}` }), "select the right one with --meta-url");
  },
  TEST_MS,
);

describeOnPostgres("on Postgres", (server) => {
  test(
    "a busy node passes, also with the flags of a WAL that it will move to",
    async () => {
      await using temporary = await makeTemporaryFolder();
      const flags = { "--meta-url": server().url(await server().makeDatabase()), "--wal-upload-interval-ms": "20" };
      await using node = await start(settingsOf(temporary.path, flags));
      for (let round = 0; round < 3; round++) {
        const [finding] = await Promise.all([storesFinding(settingsOf(temporary.path, flags)), node.append()]);
        expect(finding?.level).toBe("ok");
      }
      const moving = settingsOf(temporary.path, { ...flags, "--wal": "meta?allowUnsafe=true" });
      expect(await storesFinding(moving)).toMatchObject({ level: "warn", detail: expect.stringContaining("is running") });
    },
    TEST_MS,
  );
});

test(
  "after a crash, the WAL's segments are reported as unchecked, and a missing WAL fails unless its loss is accepted",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const running = join(temporary.path, "running");
    const crashed = join(temporary.path, "crashed");
    await crashAfterUpload(running, crashed);
    const settings = settingsOf(crashed);
    expect(await storesFinding(settings)).toMatchObject({ level: "ok", unchecked: expect.stringContaining("WAL") });

    await fs.rm(join(crashed, "wal"), { recursive: true });
    expect((await storesFinding({ ...settings, acceptsMissing: true }))?.level).toBe("warn");
    expect(await fs.exists(join(crashed, "wal"))).toBe(false);
    await expectSameRefusal(settings, "may hold acknowledged records, but it is missing");
  },
  TEST_MS,
);

/** Leaves in `crashed` what a node would leave that is killed after an upload. */
async function crashAfterUpload(running: string, crashed: string): Promise<void> {
  await using node = await start(settingsOf(running, { "--wal-upload-interval-ms": "20" }));
  await node.append();
  const markers = join(running, "objects", "picomq", "marker");
  await eventually("it has uploaded", async () => (await fs.readdir(markers)).some((name) => Number(name) > 0));
  using database = new Database(join(running, "meta.db"), { readonly: true });
  await fs.mkdir(crashed);
  database.run("VACUUM INTO ?", [join(crashed, "meta.db")]);
  await fs.cp(join(running, "objects", "picomq", "data"), join(crashed, "objects", "picomq", "data"), { recursive: true });
  await fs.cp(join(running, "wal"), join(crashed, "wal"), { recursive: true, filter: (path) => !path.includes("~") });
}
