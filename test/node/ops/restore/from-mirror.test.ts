import { expect, spyOn, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import fs from "node:fs/promises";
import { SqliteStore } from "../../../../src/io/sql/sqlite/sqlite-store.ts";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { type FromMirrorOptions, restoreFromMirror } from "../../../../src/node/ops/restore/from-mirror.ts";
import { startLockHolder } from "../../../io/storage/file/lock-holder.ts";
import { CLUSTER, MirrorFixture } from "../../../metadata/mirror/mirror-fixture.ts";
import { codeOf } from "../../../support/code-of.ts";
import { HastyClock } from "../../../support/hasty-clock.ts";
import { useTestCredentials } from "../../../support/minio.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

test("a restore from an unresponsive endpoint times out and names the endpoint", async () => {
  const restore = useTestCredentials();
  await using temporary = await makeTemporaryFolder();
  const root = temporary.path;
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { open: (socket) => void socket.end(), data: () => {} } });
  const endpoint = `http://127.0.0.1:${server.port}`;
  const config = {
    bucket: "b2b",
    prefix: "",
    region: null,
    endpoint,
    isPathStyle: null,
    isExpress: false,
    encryption: null,
  };
  const parameters = { lingerMs: 0, batchBytesMax: 1, inFlightMax: 1, backlogBytesMax: 1 };
  const places = {
    clusterId: "c",
    dataDirectory: root,
    metadata: { kind: "sqlite-file", path: `${root}/meta.db` },
    storage: { kind: "bucket", id: -2, config },
    wal: { kind: "bucket", id: -2, config, parameters },
  } as const;
  const clock = new HastyClock({ haste: 600 });
  const options: FromMirrorOptions = {
    locations: places,
    nodeId: 1,
    isForced: false,
    clock,
    random: systemRandom,
    log: silentLog,
    onProgress: () => undefined,
  };
  const error = await restoreFromMirror(options).catch((thrown: unknown) => thrown);
  expect(String(error)).toContain(`s3://b2b at ${endpoint} still cannot be used`);
  restore();
}, 180_000);

/** Writes the mirror of a small cluster to the directory, and returns the options to restore it there. */
async function writeMirror(root: string): Promise<FromMirrorOptions> {
  const fixture = new MirrorFixture();
  fixture.addStreams(20);
  await fixture.mirror().cover(fixture.head);
  const directory = `${root}/objects`;
  const store = await FileObjectStore.open({ path: directory, clock: systemClock, random: systemRandom });
  for (const key of await fixture.store.keys()) await store.create(key, (await fixture.store.inner.read(key)) ?? new Uint8Array());
  await store.close();
  const parameters = { lingerMs: 0, batchBytesMax: 1, inFlightMax: 1, backlogBytesMax: 1 };
  const places = {
    clusterId: CLUSTER,
    dataDirectory: root,
    metadata: { kind: "sqlite-file", path: `${root}/meta.db` },
    storage: { kind: "file", id: -2, directory },
    // An in-memory WAL is empty and takes no lock on the directory.
    wal: { kind: "memory", id: -2, label: "", parameters },
  } as const;
  const silent = { log: silentLog, onProgress: () => undefined };
  return { locations: places, nodeId: 1, isForced: true, clock: systemClock, random: systemRandom, ...silent };
}

test("of two concurrent restores to one path, one creates the database and the other is rejected", async () => {
  await using temporary = await makeTemporaryFolder();
  const options = await writeMirror(temporary.path);
  const ends = await Promise.allSettled([restoreFromMirror(options), restoreFromMirror(options)]);
  expect(ends.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
  const rejection = ends.find((end) => end.status === "rejected");
  expect(isPicoError(rejection?.reason, "locked")).toBeTrue();
  expect(rejection?.reason.message).toContain(`process ${process.pid} is restoring to ${temporary.path}/meta.db`);
  const left = (await fs.readdir(temporary.path)).filter((name) => name.startsWith("meta.db"));
  expect(left).toEqual(["meta.db"]);
});

test("files left by a killed restore do not block the next one", async () => {
  await using temporary = await makeTemporaryFolder();
  const options = await writeMirror(temporary.path);
  const path = `${temporary.path}/meta.db`;
  const killed = await startLockHolder(`${path}.unfinished-lock`);
  await Bun.write(`${path}.unfinished`, "half a database");
  const rejection = await restoreFromMirror(options).catch((thrown: unknown) => thrown);
  expect(isPicoError(rejection, "locked")).toBeTrue();
  expect(String(rejection)).toContain(`process ${killed.pid} is restoring`);
  expect(await Bun.file(`${path}.unfinished`).text()).toBe("half a database");
  await killed.kill();
  expect((await restoreFromMirror(options)).streams).toBe(20);
  expect(existsSync(path)).toBeTrue();
});

test("a database that was not checkpointed on close does not get the target's name", async () => {
  await using temporary = await makeTemporaryFolder();
  const options = await writeMirror(temporary.path);
  // Simulates a close that times out on a slow disk.
  const opened: SqliteStore[] = [];
  const close = spyOn(SqliteStore.prototype, "close").mockImplementation(async function (this: SqliteStore) {
    opened.push(this);
  });
  const rejection = await restoreFromMirror(options).catch((thrown: unknown) => thrown);
  close.mockRestore();
  expect(isPicoError(rejection, "database_failed")).toBeTrue();
  expect(existsSync(`${temporary.path}/meta.db`)).toBeFalse();
  for (const store of opened) await store.close();
  expect((await restoreFromMirror(options)).streams).toBe(20);
});

test("a restore replaces an empty file, but not a leftover -wal file or a database created meanwhile", async () => {
  await using temporary = await makeTemporaryFolder();
  const options = await writeMirror(temporary.path);
  const path = `${temporary.path}/meta.db`;
  await Bun.write(`${path}-wal`, "the log of a database");
  expect(await codeOf(() => restoreFromMirror(options))).toBe("settings");
  await fs.rm(`${path}-wal`);
  // A rejected restore leaves no files.
  expect((await fs.readdir(temporary.path)).filter((name) => name.startsWith("meta.db"))).toEqual([]);
  const meanwhile = () => writeFileSync(path, "another database");
  await restoreFromMirror({ ...options, onProgress: ({ step }) => step === "mirror" && meanwhile() }).then(
    () => expect.unreachable(),
    () => {},
  );
  expect(await Bun.file(path).text()).toBe("another database");
  await Bun.write(path, "");
  expect((await restoreFromMirror(options)).streams).toBe(20);
});
