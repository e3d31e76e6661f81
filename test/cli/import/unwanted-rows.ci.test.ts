/** Files that hold more than their user means to import: tables with deleted rows, changed files, and rows of units. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { rmSync, symlinkSync } from "node:fs";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";
import { textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(60_000);
const { pathOf, pico, recordsOf, succeed, url, write } = useFileCommands();

const linesOf = (...values: object[]) => values.map((value) => `${JSON.stringify(value)}\n`).join("");
const idsOf = async (name: string) => (await recordsOf(name)).map(({ body }) => JSON.parse(textOf(body) ?? "").id);

describe("a Delta table", () => {
  const FIRST = { path: "day=a%20b/1.jsonl" };
  const SECOND = { path: "day=c/2.jsonl" };
  const logName = (table: string, version: number) => `${table}/_delta_log/${String(version).padStart(20, "0")}`;

  async function makeTable(name: string, ...commits: object[][]): Promise<void> {
    await succeed(`create /${name}`);
    write(`${name}/day=a b/1.jsonl`, linesOf({ id: 1 }));
    write(`${name}/day=c/2.jsonl`, linesOf({ id: 2 }));
    for (const [version, actions] of commits.entries()) write(`${logName(name, version)}.json`, linesOf(...actions));
  }

  test.each([
    ["removed", [{ remove: SECOND }]],
    ["masked", [{ add: { ...SECOND, deletionVector: { cardinality: 1 } } }, { remove: SECOND }]],
  ])("with a %s file is refused, unless that file is named", async (name, actions) => {
    await makeTable(name, [{ add: FIRST }, { add: SECOND }], actions);
    for (const operand of [name, `${name}/day=c`, `${name}/*`]) {
      const errors = expect.stringMatching(/2.jsonl: has rows that its Delta table has deleted.*delta_scan.*nothing was appended/);
      expect(await pico(`import /${name} ${operand}`)).toMatchObject({ exitCode: 1, errors });
    }
    expect((await succeed(`import /${name} ${name}/${SECOND.path}`)).errors).toContain("delta_scan");
    expect(await idsOf(`/${name}`)).toEqual([2]);
  });

  test("that was optimized since an import gets a note before its rows are repeated", async () => {
    await makeTable("optimized", [{ add: FIRST }, { add: SECOND }]);
    await succeed("import /optimized optimized");
    rmSync(pathOf(`optimized/${SECOND.path}`));
    write("optimized/day=c/3.jsonl", linesOf({ id: 3 }, { id: 2 }));
    write(`${logName("optimized", 1)}.json`, linesOf({ add: { path: "day=c/3.jsonl" } }, { remove: SECOND }));
    expect((await succeed("import /optimized optimized")).errors).toContain("3.jsonl: replaces other files");
    await succeed("create /fresh");
    for (const name of ["/optimized", "/fresh"]) expect((await succeed(`import ${name} optimized`)).errors).not.toContain("replaces");
  });

  test("is read from its checkpoint if its first commits are gone", async () => {
    await makeTable("cleaned");
    write(`${logName("cleaned", 9)}.checkpoint.1f.json`, linesOf({ add: FIRST }, { remove: SECOND }));
    expect(await pico("import /cleaned cleaned")).toMatchObject({ exitCode: 1 });
    write(`${logName("cleaned", 10)}.json`, linesOf({ add: SECOND }));
    await succeed("import /cleaned cleaned");
    expect(await idsOf("/cleaned")).toEqual([1, 2]);
  });

  test("without outdated files gives its rows, but not its log or an uncommitted file", async () => {
    await makeTable("appended", [{ add: FIRST }], [{ add: SECOND }, { remove: { path: "vacuumed.jsonl" } }]);
    write("appended/day=c/3.jsonl", linesOf({ id: 3 }));
    expect((await succeed("import /appended appended appended/_delta_log -k id")).errors).toContain("3.jsonl: skipped");
    expect(await idsOf("/appended")).toEqual([1, 2]);
  });
});

function snapshotOf(id: number, operation: string, fileCount?: number) {
  return { "snapshot-id": id, "parent-snapshot-id": id - 1, summary: { operation, "total-data-files": fileCount?.toString() } };
}

test.each([
  { name: "rollback", current: 1, snapshots: [snapshotOf(1, "append", 1), snapshotOf(2, "append", 2)], ids: [] },
  { name: "rollback-without-totals", current: 1, snapshots: [snapshotOf(1, "append"), snapshotOf(2, "append")], ids: [] },
  { name: "failed-write", current: 1, snapshots: [snapshotOf(1, "append", 1)], ids: [] },
  { name: "cleaned-overwrite", current: 5, snapshots: [snapshotOf(5, "overwrite", 2)], ids: [1, 2] },
  { name: "partial-download", current: 1, snapshots: [snapshotOf(1, "append", 3)], ids: [1, 2] },
])("the two data files of an Iceberg table after a $name give the rows $ids", async ({ name, current, snapshots, ids }) => {
  await succeed(`create /${name}`);
  for (const id of [1, 2]) write(`${name}/data/day=${id}/rows.jsonl`, linesOf({ id }));
  write(`${name}/data/day=1/.rows.jsonl.crc`, "checksum");
  write(`${name}/metadata/v1.metadata.json`, linesOf({ "current-snapshot-id": current, snapshots }));
  expect(await pico(`import /${name} ${name}/data`)).toMatchObject({ exitCode: ids.length > 0 ? 0 : 1 });
  expect(await idsOf(`/${name}`)).toEqual([...ids]);
});

test("an Iceberg table's metadata is refused, and so are its data files after a delete", async () => {
  const metadataOf = (...operations: string[]) =>
    linesOf({ "current-snapshot-id": operations.length, snapshots: operations.map((operation, at) => snapshotOf(at + 1, operation)) });
  const refused = { exitCode: 1, errors: expect.stringContaining("iceberg_scan") };
  await succeed("create /iceberg");
  write("iceberg/data/1.jsonl", linesOf({ id: 1 }));
  write("iceberg/metadata/v9.metadata.json", metadataOf("append"));
  expect(await pico("import /iceberg iceberg")).toMatchObject(refused);
  await succeed("import /iceberg iceberg/data");
  write("iceberg/data/2.jsonl", linesOf({ id: 2 }));
  write("iceberg/metadata/v10.gz.metadata.json", Bun.gzipSync(metadataOf("append", "overwrite")));
  expect(await pico("import /iceberg iceberg/data")).toMatchObject(refused);
  expect(await idsOf("/iceberg")).toEqual([1]);
});

test.each(["recreated/data", "link"])("a recreated Iceberg table is refused as %s, with a query for the new table", async (operand) => {
  const writeMetadata = (version: number, table: number) => {
    const name = `recreated/metadata/0000${version}-${crypto.randomUUID()}.metadata.json`;
    const metadata = { "last-updated-ms": 10 * table + version, "current-snapshot-id": 1, snapshots: [snapshotOf(1, "append", 1)] };
    write(name, linesOf(metadata));
    return name;
  };
  rmSync(pathOf("recreated"), { recursive: true, force: true });
  for (const version of [0, 1, 2]) writeMetadata(version, 1);
  writeMetadata(0, 2);
  const current = writeMetadata(1, 2);
  for (const id of [1, 2]) write(`recreated/data/${id}.jsonl`, linesOf({ id }));
  if (operand === "link") symlinkSync(pathOf("recreated/data"), pathOf("link"));
  await succeed(`create /${operand}`);
  expect(await pico(`import /${operand} ${operand}`)).toMatchObject({ exitCode: 1, errors: expect.stringContaining(current) });
});

test("on a terminal, Ctrl-C after the note about a changed file appends nothing", async () => {
  await succeed("create /changed");
  write("changed.jsonl", linesOf({ id: 1 }, { id: 2 }));
  await succeed("import /changed changed.jsonl");
  write("changed.jsonl", linesOf({ id: 1 }, { id: 3 }));
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() }, isErrorsTerminal: true });
  const onStopSignal = (listener: (signal: string) => void) => {
    self.errors.write = (text) => {
      self.errorText += text;
      if (text.includes("press Ctrl-C")) setTimeout(listener, 50, "SIGINT");
    };
  };
  expect(await runProgram(["import", "/changed", pathOf("changed.jsonl")], Object.assign(self, { onStopSignal }))).toBe(130);
  expect(self.errorText).toMatch(/in the stream twice.*nothing was appended/s);
  expect(await idsOf("/changed")).toEqual([1, 2]);
});

test.each([
  ["units", "site,depth\n,m\na,1.5\nb,NA\nc,2e3\n", true],
  ["format", "site;day\nname;dd.mm.yyyy\na;31.01.2030\nb;01.02.2030\n", true],
  ["dash", "site,count\n,-\na,1\nb,2\n", true],
  ["missing", "site,depth\na,n/a\nb,1\nc,2\n", false],
  ["mixed", "site,code\na,x1\nb,1\nc,2\nd,y\n", false],
])("a first row of CSV gets a note only if it alone does not fit its column: %s", async (name, text, isNoted) => {
  await succeed(`create /${name}`);
  write(`${name}.csv`, text);
  const { errors } = await succeed(`import /${name} ${name}.csv`);
  expect(/line 2 has .* if it holds units/.test(errors)).toBe(isNoted);
});
