/** That a table names only the files of its new root after a move, and keeps its rows. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { findTableFiles } from "../../../../src/node/ops/backup/capture/table-files.ts";
import { Files } from "../../../../src/services/export/files.ts";
import { writeNextVersion } from "../../../../src/services/export/iceberg/next-version.ts";
import { decodeTableMetadata, type Snapshot } from "../../../../src/services/export/iceberg/table-metadata.ts";
import { metadataKey } from "../../../../src/services/export/iceberg/table-paths.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { startTableStage, TestFileStore } from "../table-stage.ts";

setDefaultTimeout(120_000);
const VALUE = 7;
const FIRST_TYPED = 101;
const OLD = "file:///srv/pico";
const NEW = "file:///srv/pico/new files";
const UNTIL_DAY_IS_MERGED_MS = 135_000;
const { signal } = new AbortController();

type Stage = Awaited<ReturnType<typeof startTableStage>>;

async function startWithRows(bodies: Iterable<string | object>, snapshotsMax = 100): Promise<Stage> {
  const stage = await startTableStage({ root: OLD, snapshotsMax });
  await addRows(stage, bodies);
  return stage;
}

async function addRows(stage: Stage, bodies: Iterable<string | object>): Promise<void> {
  for (const body of bodies) {
    await stage.append(body);
    await stage.flush();
  }
}

function moveTo(stage: Stage, root: string): Promise<void> {
  return stage.restart(() => {
    stage.store.description = root;
  });
}

async function loadSnapshots(stage: Stage): Promise<readonly Snapshot[]> {
  const loaded = await stage.wait(stage.core.files.loadTable("/s", signal));
  return decodeTableMetadata(Buffer.from(loaded?.json ?? ""), "the catalog's response").snapshots;
}

/** Follows every snapshot in the catalog to its data files, as an engine would. */
async function expectTable(stage: Stage, root: string, rows: Iterable<string>): Promise<void> {
  const { directory } = stage.table();
  const urls: string[] = [];
  for (const snapshot of await loadSnapshots(stage)) {
    urls.push(snapshot["manifest-list"]);
    for (const manifest of await directory.readManifests(snapshot)) {
      urls.push(manifest.url, ...(await directory.readEntries(manifest)).map(({ file }) => file.url));
    }
  }
  const existing = [...stage.store.keys].map((key) => `${root}/${key}`);
  expect(urls.filter((url) => !existing.includes(url))).toEqual([]);
  expect((await stage.files(VALUE)).flat().sort()).toEqual([...rows]);
}

/** Makes a metadata file one that 0.4.0 wrote. */
async function removeRoot(stage: Stage, version: number): Promise<void> {
  const { directory } = stage.table();
  const file = JSON.parse(Buffer.from(await directory.read(directory.metadataUrl(version))).toString());
  delete file.properties["picomq.root"];
  await stage.store.replace(metadataKey(directory.key, version), Buffer.from(JSON.stringify(file)));
}

test.each(["", "ab"])("an idle table with the rows %j moves and moves back, with one commit each time", async (rows) => {
  using stage = await startWithRows(rows);
  await stage.flush();
  await stage.configure({ format: null });
  const { version } = stage.table().pointer;
  for (const root of [NEW, NEW, OLD]) {
    await moveTo(stage, root);
    await expectTable(stage, root, rows);
    await stage.clock.advance(3000);
  }
  expect(stage.table().pointer.version).toBe(version + 2);
  expect(await loadSnapshots(stage)).toMatchObject([{ summary: { operation: "replace", "total-records": `${rows.length}` } }]);
  expect([/snap-/, /manifest-/].map((pattern) => stage.store.count(pattern))).toEqual([1, rows.length]);
});

test.each(["before", "after"] as const)(
  "a waiting file is added once if its commit failed %s the metadata file was created",
  async (when) => {
    using stage = await startWithRows("a");
    stage.store.fault = { keys: when === "before" ? /metadata\.json$/ : /version-hint/, when: "before" };
    await stage.append("b");
    expect(await stage.flush().catch(String)).toContain("access denied");
    await moveTo(stage, NEW);
    stage.store.fault = null;
    await stage.flush();
    await expectTable(stage, NEW, "ab");
  },
);

test.each([/manifest-/, /version-hint/])(
  "the catalog and a flush fail while a move cannot write %p, and a restart completes it",
  async (keys) => {
    using stage = await startWithRows("ab");
    stage.store.fault = { keys, when: "before" };
    await moveTo(stage, NEW);
    expect(await loadSnapshots(stage).catch(String)).toMatch(/has not moved from .* yet; access denied/);
    expect(await stage.flush().catch(String)).toContain("access denied");
    await stage.restart();
    stage.store.fault = null;
    await expectTable(stage, NEW, "ab");
  },
);

test("merges and expiry on both sides of a move delete exactly the replaced files", async () => {
  using stage = await startWithRows("abc", 2);
  await moveTo(stage, NEW);
  await stage.clock.advance(UNTIL_DAY_IS_MERGED_MS);
  expect(await stage.files(VALUE)).toEqual([["a", "b", "c"]]);
  await expectTable(stage, NEW, "abc");
  await moveTo(stage, OLD);
  await addRows(stage, "def");
  await expectTable(stage, OLD, "abcdef");
  expect(stage.store.count(/\.parquet$/)).toBe(4);
});

test("a backfill that began before a move finishes after it", async () => {
  const rows = ['{"n":1}', '{"n":2}'];
  using stage = await startWithRows(rows);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("n:long", true);
  await stage.clock.advance(3000);
  await moveTo(stage, NEW);
  stage.store.fault = null;
  await stage.clock.advance(15_000);
  await expectTable(stage, NEW, rows);
  expect((await stage.files(FIRST_TYPED)).flat().sort()).toEqual([1n, 2n]);
  expect((await stage.status())?.backfill).toBeUndefined();
});

test("a table of 0.4.0 that has not moved is served without a commit, and keeps its snapshots", async () => {
  using stage = await startWithRows("ab");
  const snapshots = await loadSnapshots(stage);
  const { directory, pointer } = stage.table();
  await removeRoot(stage, pointer.version);
  expect(await loadSnapshots(stage)).toEqual(snapshots);
  expect(stage.table().pointer.version).toBe(pointer.version);
  await stage.restart();
  await stage.clock.advance(3000);
  expect(await directory.readVersion(stage.table().pointer.version)).toMatchObject({ root: directory.location, snapshots });
});

test("a table to which 0.4.0 has committed at its new location is repaired", async () => {
  using stage = await startWithRows("ab");
  await stage.restart(async () => {
    stage.store.description = NEW;
    const { directory, pointer, columns } = stage.table();
    await writeNextVersion(directory, new SeededRandom(1), {
      version: pointer.version + 1,
      base: await directory.readVersion(pointer.version),
      nowMs: stage.clock.nowMs(),
      snapshotsMax: 1,
      columns: { ...columns, schemaId: 1 },
      content: { added: [], lastKey: null },
    });
    await removeRoot(stage, pointer.version + 1);
  });
  await expectTable(stage, NEW, "ab");
});

test("a catalog that has another path than the committer gives up with a remedy", async () => {
  using stage = await startWithRows("a");
  const store = Object.assign(new TestFileStore(NEW), { read: stage.store.read, size: stage.store.size });
  const cluster = { knownTails: async () => new Map<number, number>() };
  const catalog = new Files({ clock: stage.clock, metadata: stage.core.metadata, cluster, store });
  expect(await stage.wait(catalog.loadTable("/s", signal)).catch(String)).toContain("give every node the same path in --files");
});

test("a restored table that lacks an earlier snapshot moves, and leaves no file that a backup would omit", async () => {
  using stage = await startWithRows("abc");
  const snapshots = await loadSnapshots(stage);
  await stage.table().directory.delete(snapshots.slice(-2, -1).map((snapshot) => snapshot["manifest-list"]));
  await moveTo(stage, NEW);
  await expectTable(stage, NEW, "abc");
  const { current } = await findTableFiles(stage.table().directory, stage.table().pointer);
  expect(current.map(({ key }) => key).sort()).toEqual([...stage.store.keys].filter((key) => /\.(avro|parquet)$/.test(key)).sort());
});

test("a table that was restored without its files names the remedy, and moves once they are copied", async () => {
  using stage = await startWithRows("ab");
  const files = new Map<string, Uint8Array>();
  for (const key of stage.store.keys) files.set(key, (await stage.store.read(key)) ?? new Uint8Array());
  await stage.store.delete([...files.keys()]);
  await moveTo(stage, NEW);
  await stage.clock.advance(3000);
  const remedy = `${stage.table().directory.location} is missing; put it back, or copy it from the previous files root`;
  expect(await loadSnapshots(stage).catch(String)).toContain(remedy);
  expect((await stage.status())?.error).toContain(remedy);
  await stage.restart(() => Promise.all(files.entries().map(([key, bytes]) => stage.store.create(key, bytes))));
  await expectTable(stage, NEW, "ab");
});
