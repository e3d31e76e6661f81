import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import fs from "node:fs/promises";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { markerKey } from "../../../src/engine/gc/markers.ts";
import { formatWalFileName } from "../../../src/engine/wal/stores/local-file-format.ts";
import { FileObjectStore } from "../../../src/io/storage/file/file-object-store.ts";
import { isMissingOrEmpty } from "../../../src/io/storage/file/path-info.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { isPicoError, PicoError } from "../../../src/lib/errors.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { logKey } from "../../../src/metadata/mirror/object-format.ts";
import { openBackends } from "../../../src/node/backends/open.ts";
import { assertDatabaseNotMissing } from "../../../src/node/consistency/missing-database.ts";
import { runChecks } from "../../../src/node/ops/doctor/doctor.ts";
import { MemoryWal } from "../../engine/wal/wal-fixtures.ts";
import { codeOf } from "../../support/code-of.ts";
import { HastyClock } from "../../support/hasty-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const DATA_KEY = "picomq/data/0000000000000001/1";
const LOG_KEY = logKey("picomq", 1);
const WAL_FILE = formatWalFileName({ kind: "frames", registration: { nodeId: 1, nodeEpoch: 5 }, fileNumber: 1 });

function settingsOf(directory: string, given: Record<string, string> = {}) {
  const ports = { "--listen": "127.0.0.1:0", "--ds-listen": "127.0.0.1:0", "--admin-listen": "127.0.0.1:0" };
  const flags = new Map(Object.entries({ ...ports, "--data-dir": directory, ...given }).map(([flag, text]) => [flag, [text]]));
  return readServeSettings(new FlagValues(flags, {}), "/nowhere");
}

/** Opens the backends and the database, as startup does. */
async function open(directory: string, given: Record<string, string>): Promise<void> {
  const backends = await openBackends(settingsOf(directory, given), silentLog, new AbortController().signal);
  await backends.sql.open("test");
  await backends.close();
}

async function databaseFinding(directory: string, given: Record<string, string>) {
  for await (const finding of runChecks(settingsOf(directory, given), systemClock)) if (finding.what === "database") return finding;
  return null;
}

async function put(directory: string, keys: readonly string[]): Promise<void> {
  const store = await FileObjectStore.open({ path: `${directory}/objects`, clock: systemClock, random: systemRandom });
  for (const key of keys) expect(await store.create(key, Uint8Array.of(1))).toBe("created");
  await store.close();
}

const MIRROR_ON = { "--mirror": "on" };

test.each([
  ["nothing", [], null, {}, null],
  ["another cluster's objects", ["other/data/0000000000000001/1"], null, {}, null],
  ["a data object", [DATA_KEY], null, {}, /objects holds picomq\/data\/.+restore a backup/],
  ["a marker", [markerKey("picomq", 7)], null, {}, /objects holds picomq\/marker\/.+restore a backup/],
  ["only the first marker", [markerKey("picomq", 0)], null, {}, /objects holds picomq\/marker\/.+--meta-url.+abandoned without data/],
  ["only a node marker", ["picomq/node/1"], null, {}, /objects holds picomq\/node\/1.+--meta-url.+abandoned without data/],
  ["the first marker and a data object", [markerKey("picomq", 0), DATA_KEY], null, {}, /objects holds picomq\/data\/.+restore a backup/],
  ["a mirror, and a log that is not mirrored", [LOG_KEY], null, {}, null],
  ["a mirror alone", [LOG_KEY], null, MIRROR_ON, /objects holds picomq\/mirror\/.+pico restore with the same flags/],
  ["a mirror and a data object", [LOG_KEY, DATA_KEY], null, MIRROR_ON, /objects holds picomq\/data\/.+pico restore with the same flags/],
  ["a file of a WAL", [], WAL_FILE, {}, /local disk at .+\/wal holds the WAL of registration 1@5.+restore a backup/],
] as const)(
  "if the stores hold %s, startup and doctor agree on whether to create a database",
  async (_, keys, walFile, flags, expectedError) => {
    await using temporary = await makeTemporaryFolder();
    const directory = temporary.path;
    await put(directory, keys);
    await fs.mkdir(`${directory}/wal`);
    if (walFile !== null) await Bun.write(`${directory}/wal/${walFile}`, "x");
    for (const isEmptyFile of [false, true]) {
      const before = await databaseFinding(directory, flags);
      if (expectedError === null) {
        expect(before).toMatchObject({ level: "ok", detail: expect.stringContaining("does not exist yet") });
        await open(directory, flags);
        expect((await fs.stat(`${directory}/meta.db`)).size).toBeGreaterThan(0);
        await fs.rm(`${directory}/meta.db`);
      } else {
        expect(before).toMatchObject({ level: "fail", detail: expect.stringMatching(expectedError) });
        const error = await open(directory, flags).catch((thrown: unknown) => thrown);
        expect(isPicoError(error, "corrupt")).toBeTrue();
        expect(String(error)).toMatch(expectedError);
        expect(existsSync(`${directory}/meta.db`)).toBe(isEmptyFile);
      }
      await Bun.write(`${directory}/meta.db`, "");
    }
  },
);

test("doctor rejects an empty database if the store has data, and says to move it away", async () => {
  await using temporary = await makeTemporaryFolder();
  const directory = temporary.path;
  await open(directory, {});
  expect(await databaseFinding(directory, {})).toMatchObject({ level: "ok" });
  await put(directory, [DATA_KEY]);
  expect(await databaseFinding(directory, {})).toMatchObject({
    level: "fail",
    detail: expect.stringMatching(/meta\.db is empty, but .+ holds picomq\/data.+Move the empty database away/),
  });
});

/** A store that calls `before` at the start of each listing. */
function storeWith(before: () => Promise<void> | void) {
  const store = new MemoryObjectStore(systemClock);
  const list = store.list.bind(store);
  store.list = async (...args) => {
    await before();
    return list(...args);
  };
  return store;
}

async function check(path: string, store: MemoryObjectStore, stopping = new AbortController().signal): Promise<string | null> {
  await store.create(DATA_KEY, Uint8Array.of(1));
  const stores = { store, wal: new MemoryWal(), clusterId: "picomq", isMirrored: true };
  const deps = { clock: new HastyClock(), random: systemRandom, log: silentLog, stopping };
  return codeOf(() =>
    assertDatabaseNotMissing(
      { absence: `there is no database at ${path}`, kind: "sqlite-file", isMissing: () => isMissingOrEmpty(path) },
      stores,
      deps,
    ),
  );
}

test("retries an unreachable store until the node stops", async () => {
  await using temporary = await makeTemporaryFolder();
  const path = `${temporary.path}/meta.db`;
  let failures = 3;
  const unreachable = () => {
    if (failures-- > 0) throw new PicoError("storage_failed", "unreachable");
  };
  expect(await check(path, storeWith(unreachable))).toBe("corrupt");
  const stopping = new AbortController();
  const failPermanently = () => {
    stopping.abort();
    throw new PicoError("storage_failed", "unreachable");
  };
  expect(await check(path, storeWith(failPermanently), stopping.signal)).toBe("unavailable");
});

test("accepts a database that another process creates meanwhile, and skips the stores if the database exists", async () => {
  await using temporary = await makeTemporaryFolder();
  const path = `${temporary.path}/meta.db`;
  expect(
    await check(
      path,
      storeWith(() => Bun.write(path, "x").then(() => {})),
    ),
  ).toBeNull();
  const fail = () => {
    throw new Error("the store must not be listed");
  };
  expect(await check(path, storeWith(fail))).toBeNull();
});
