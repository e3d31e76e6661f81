/** That each record is in a table exactly once, and that the table stays small, on a manual clock. */

import { expect, setDefaultTimeout, test } from "bun:test";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { writeNextVersion } from "../../../src/services/export/iceberg/next-version.ts";
import { settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { startTableStage } from "./table-stage.ts";

setDefaultTimeout(120_000);
const VALUE = 7;
const FIRST_TYPED = 101;

test("a file is committed without a flush, and counts as lag until then", async () => {
  using stage = await startTableStage();
  await stage.configure({ intervalMs: 20_000 });
  await stage.append("a", "b");
  await stage.clock.advance(22_000);
  expect([await stage.files(VALUE), await stage.status()]).toMatchObject([[], { fileCount: 1, lagRecords: 2 }]);
  await stage.restart();
  await stage.clock.advance(5000);
  expect([await stage.files(VALUE), await stage.status()]).toMatchObject([[["a", "b"]], { lagRecords: 0, table: ["default", "s"] }]);
});

test.each([
  ["data file", /\.parquet$/],
  ["manifest", /manifest-/],
  ["metadata file", /metadata\.json$/],
  ["version hint", /version-hint/],
])("a flush fails while a %s cannot be written, and the records then appear once", async (_, keys) => {
  using stage = await startTableStage();
  await stage.flush();
  await stage.append("a");
  stage.store.fault = { keys, when: "after" };
  await stage.flush().catch(() => {});
  stage.store.fault = { keys, when: "before" };
  await stage.append("b");
  expect(await stage.flush().catch(String)).toContain("the export of /s is failing: access denied");
  await stage.restart();
  stage.store.fault = null;
  await stage.flush();
  expect([(await stage.files(VALUE)).flat().sort(), (await stage.status())?.error]).toEqual([["a", "b"], null]);
  const { directory, pointer } = stage.table();
  expect(new TextDecoder().decode(await directory.read(`${directory.location}/metadata/version-hint.text`))).toBe(`${pointer.version}`);
  expect(stage.store.count(/manifest-/)).toBeLessThanOrEqual(2);
  expect(stage.store.count(/discarded$/)).toBe(0);
});

test("a table and plain files each get every record once, however the format changes", async () => {
  using stage = await startTableStage({ format: "jsonl" });
  for (const [body, format] of [
    ["a", "iceberg"],
    ["b", "jsonl"],
    ["c", "iceberg"],
  ] as const) {
    await stage.append(body);
    await stage.flush();
    await stage.configure({ format });
  }
  await stage.flush();
  const plain = [...stage.store.keys].filter((key) => key.startsWith("s/")).map((key) => Number(key.slice(-26, -6)));
  expect(plain).toEqual([0, 1]);
  expect((await stage.files(VALUE)).flat()).toEqual(["a", "b", "c"]);
});

test("a column keeps its type and its id, an id is not reused, and misfits are counted", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:long");
  await stage.append({ n: 1 }, { n: "x" }, {}, "not JSON");
  await stage.flush();
  expect([await stage.files(FIRST_TYPED), (await stage.status())?.misfits]).toEqual([[[1n, null, null, null]], { n: 2 }]);
  expect(await stage.setColumns("n:string").catch(String)).toContain("column n of /s has the type long, which cannot change");
  await stage.setColumns("m:long");
  await stage.setColumns("m:long,n:string");
  await stage.flush();
  const { columns, directory, pointer } = stage.table();
  expect(columns.list.map(({ id, name }) => `${id} ${name}`)).toEqual(["102 m", "103 n"]);
  expect((await directory.readVersion(pointer.version)).schemas.at(-1)?.fields.at(-1)).toMatchObject({ id: 103, type: "string" });
});

test("a stream that grows into a topic keeps its table and its columns", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:long");
  await stage.append({ n: 1 });
  await stage.flush();
  const stream = stage.core.metadata.view.streamByName("/s");
  await stage.wait(stage.core.topics.configure("/s", { partitions: 3, retention: {}, scaling: {}, options: {} }));
  for (const n of [2, 3, 4]) await stage.append({ n });
  await stage.flush();
  expect((await stage.files(FIRST_TYPED)).flat().sort()).toEqual([1n, 2n, 3n, 4n]);
  const topic = stage.core.metadata.view.topics.byName("/s");
  if (stream === null || topic === null) throw new Error("/s is missing");
  for (const [key, row] of [
    [`s${stream.streamId}`, { kind: "stream", entry: stream }],
    [`t${topic.topicId}`, { kind: "topic", entry: topic }],
  ] as const) {
    expect(decodeRow(key, encodeRowValue(row))).toEqual(row);
  }
});

test("a finished day becomes one file with the same rows, and its old files stay until their snapshots expire", async () => {
  using stage = await startTableStage({ snapshotsMax: 3 });
  await stage.setColumns("n:long");
  for (let n = 0; n < 10; n++) {
    if (n === 8) await stage.setColumns("n:long,late:boolean", false);
    await stage.append({ n, late: true });
    await stage.flush();
  }
  await stage.clock.advance(135_000);
  expect((await stage.files(FIRST_TYPED)).map((values) => values.join(""))).toEqual(["0123456789"]);
  expect(await stage.files(FIRST_TYPED + 1)).toEqual([[...Array(8).fill(null), true, true]]);
  expect(stage.store.count(/2030-01-01/)).toBe(11);
  for (const n of [10, 11, 12]) {
    await stage.append({ n });
    await stage.flush();
  }
  const counts = [/2030-01-01/, /metadata\.json$/, /snap-/, /manifest-/].map((pattern) => stage.store.count(pattern));
  expect(counts).toEqual([1, 3, 3, 4]);
});

test("a table whose directory is gone fails with the remedy, which rebuilds it", async () => {
  using stage = await startTableStage();
  await stage.append("a");
  await stage.flush();
  await stage.configure({ format: null });
  await stage.configure({ format: "iceberg" });
  await stage.append("b");
  await stage.flush();
  expect(await stage.files(VALUE)).toEqual([["a"], ["b"]]);
  await stage.store.delete([...stage.store.keys]);
  await stage.append("c");
  expect(await stage.flush().catch(String)).toMatch(/is missing; put it back, or .* turn files off and on again/);
  await stage.configure({ format: null });
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  expect(await stage.files(VALUE)).toEqual([["a", "b", "c"]]);
});

test("turning files off a second time takes a table out of the catalog, but only if its directory is gone", async () => {
  using stage = await startTableStage();
  await stage.flush();
  const tablesAfterOff = async () => {
    await stage.configure({ format: null });
    return settled(stage.core.files.listTables());
  };
  expect([await tablesAfterOff(), await tablesAfterOff()]).toEqual([["/s"], ["/s"]]);
  await stage.store.delete([...stage.store.keys]);
  expect(await tablesAfterOff()).toEqual([]);
});

test("expired files that could not be deleted are deleted before the next commit", async () => {
  using stage = await startTableStage({ snapshotsMax: 2 });
  for (const body of "abcd") {
    await stage.append(body);
    stage.store.failsDeletes = body === "c";
    await stage.flush();
  }
  expect([/metadata\.json$/, /snap-/].map((pattern) => stage.store.count(pattern))).toEqual([2, 2]);
});

test("a later version with files that the log does not know is not adopted, and a restart discards it", async () => {
  using stage = await startTableStage();
  await stage.append("a");
  await stage.flush();
  const { directory, pointer } = stage.table();
  await stage.store.create(
    `${directory.key}/metadata/v${pointer.version + 1}.metadata.json`,
    await directory.read(directory.metadataUrl(pointer.version)),
  );
  await stage.append("b");
  expect(await stage.flush().catch(String)).toContain("has files that this cluster does not know");
  expect(stage.table().pointer.version).toBe(pointer.version);
  await stage.restart();
  await stage.clock.advance(3000);
  await stage.flush();
  expect(await stage.files(VALUE)).toEqual([["a"], ["b"]]);
});

test.each([
  ["three later versions", 3, 2],
  ["only the hint of a later version", 0, 1],
])("a restored directory with %s goes back to the log's version before any new record", async (_, versionCount, hintLead) => {
  using stage = await startTableStage();
  await stage.append("a");
  await stage.flush();
  const { directory, pointer } = stage.table();
  const bytes = await directory.read(directory.metadataUrl(pointer.version));
  const hintKey = `${directory.key}/metadata/version-hint.text`;
  for (let at = 1; at <= versionCount; at++)
    await stage.store.create(`${directory.key}/metadata/v${pointer.version + at}.metadata.json`, bytes);
  await stage.store.replace(hintKey, Buffer.from(`${pointer.version + hintLead}`));
  await stage.restart();
  await stage.clock.advance(3000);
  expect(Buffer.from((await stage.store.read(hintKey)) ?? []).toString()).toBe(`${pointer.version}`);
  expect([/metadata\.json$/, /discarded$/].map((pattern) => stage.store.count(pattern))).toEqual([pointer.version, versionCount]);
  await stage.append("b");
  await stage.flush();
  expect(await stage.files(VALUE)).toEqual([["a"], ["b"]]);
});

test("a GC hold keeps expired files, and the first commit after it deletes them", async () => {
  using stage = await startTableStage({ snapshotsMax: 2 });
  const hold = (untilMs: number | null) => settled(stage.core.metadata.propose({ type: "hold_removal", untilMs }).outcome);
  await hold(stage.clock.nowMs() + 3_600_000);
  for (const body of "abcde") {
    await stage.append(body);
    await stage.flush();
  }
  expect(stage.store.count(/metadata\.json$/)).toBe(stage.table().pointer.version);
  await hold(null);
  await stage.append("f");
  await stage.flush();
  expect([/metadata\.json$/, /snap-/].map((pattern) => stage.store.count(pattern))).toEqual([2, 2]);
});

test("a restored table goes back to a version whose metadata file has been deleted", async () => {
  using stage = await startTableStage();
  await stage.append("a");
  await stage.flush();
  const { directory, pointer, columns } = stage.table();
  const random = new SeededRandom(1);
  for (let version = pointer.version + 1; version <= pointer.version + 12; version++) {
    const base = await directory.readVersion(version - 1);
    const change = { version, base, nowMs: stage.clock.nowMs(), snapshotsMax: 100 };
    const next = await writeNextVersion(directory, random, {
      ...change,
      columns: { ...columns, schemaId: version },
      content: { added: [], lastKey: null },
    });
    await directory.deleteExpired(version, next, base, 100);
  }
  expect(await directory.hasVersion(pointer.version)).toBe(false);
  await stage.restart();
  await stage.append("b");
  await stage.flush();
  expect([await stage.files(VALUE), stage.core.tableCommitter.stats.failureCount]).toEqual([[["a"], ["b"]], 0]);
  expect((await directory.readVersion(pointer.version + 1)).snapshots).toHaveLength(pointer.version + 1);
});
