/** A record that several exported rows repeat is imported once. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { textOf, useFileCommands } from "../file-commands.ts";
import { linesOf, rowsOf, shuffled } from "./exported-rows.ts";

setDefaultTimeout(120_000);
const { recordsOf, succeed, write } = useFileCommands();

const ROWS = rowsOf(90, 1, () => 0);
const TABLE = "_iceberg/orders/5f0c2a9e-1";

const bodiesOf = async (name: string) => (await recordsOf(name)).map(({ body }) => textOf(body));
const valuesOf = (rows: typeof ROWS) => rows.map(({ value }) => value);
const exportPath = (directory: string, id: number, first: number) =>
  `${directory}/date=2030-01-31/export-${id}-0-${String(first).padStart(20, "0")}.jsonl`;

/** Writes the files below `root`, and returns their paths. */
function writeFiles(root: string, files: Readonly<Record<string, readonly object[]>>): string[] {
  return Object.entries(files).map(([path, rows]) => {
    write(`${root}/${path}`, linesOf(rows));
    return `${root}/${path}`;
  });
}

test.each<[string, Record<string, readonly object[]>]>([
  ["one-directory", { [exportPath("orders", 1, 0)]: ROWS.slice(0, 60), [exportPath("orders", 1, 30)]: ROWS.slice(30) }],
  ["two-roots", { [exportPath("mon/orders", 1, 0)]: ROWS.slice(0, 60), [exportPath("tue/orders", 1, 0)]: ROWS }],
  ["renamed-directories", { [exportPath("mon", 1, 0)]: ROWS.slice(0, 60), [exportPath("tue", 1, 59)]: ROWS.slice(59) }],
  ["equal-files", { "a.jsonl": ROWS, "b.jsonl": ROWS }],
  ["one-sorted-file", { "a.jsonl": ROWS.flatMap((row) => [row, row]) }],
  ["one-shuffled-file", { "a.jsonl": shuffled([...ROWS, ...ROWS.slice(30)]) }],
  ["table-and-file", { [`${TABLE}/data/2030-01-31/a.jsonl`]: ROWS.slice(30), [exportPath("orders", 1, 0)]: ROWS.slice(0, 60) }],
])("each record counts once, also in a later run: %s", async (name, files) => {
  const paths = writeFiles(name, files).map((path) => path.replace(/\/data\/.*/, ""));
  await succeed(`create /${name}`);
  expect((await succeed(`import /${name} ${paths.join(" ")}`)).errors).toBe("records=90 appended=90\n");
  expect((await succeed(`import /${name} ${paths.toReversed().join(" ")}`)).errors).toEndWith("records=90 appended=0\n");
  expect(await bodiesOf(`/${name}`)).toEqual(valuesOf(ROWS));
});

test.each([0, 20])("each later export from record %d on adds only the records that the others lack", async (first) => {
  const name = `later-${first}`;
  await succeed(`create /${name}`);
  const paths: string[] = [];
  for (const end of [30, 60, 90]) {
    paths.push(...writeFiles(name, { [`${end}.jsonl`]: ROWS.slice(end === 30 ? 0 : first, end) }));
    expect((await succeed(`import /${name} ${paths.join(" ")}`)).errors).toEndWith(`records=${end} appended=30\n`);
    expect((await succeed(`import /${name} ${paths.toReversed().join(" ")}`)).errors).toEndWith("appended=0\n");
  }
  expect(await bodiesOf(`/${name}`)).toEqual(valuesOf(ROWS));
});

test("overlapping exports count once beside another stream that has the same positions", async () => {
  const other = ROWS.map((row) => ({ ...row, timestamp: new Date(row.timestamp.getTime() + 1), value: "other" }));
  const paths = writeFiles("beside", { "mon/a.jsonl": ROWS.slice(0, 60), "tue/a.jsonl": ROWS.slice(30), "other/a.jsonl": other });
  await succeed("create /beside");
  expect((await succeed(`import /beside ${paths.join(" ")}`)).errors).toBe("records=180 appended=180\n");
});

test.each<[string, Record<string, readonly object[]>]>([
  ["two-streams", { [exportPath("orders", 1, 0)]: ROWS, [exportPath("audit", 2, 0)]: ROWS }],
  ["other-bodies", { "a.jsonl": ROWS, "b.jsonl": ROWS.map((row) => ({ ...row, value: "other" })) }],
  ["unknown-segments", { "a.jsonl": [...ROWS, ...ROWS].map(({ segment: _, ...row }) => row) }],
])("rows with equal positions and times all count if they may be different records: %s", async (name, files) => {
  const line = `import /${name} ${writeFiles(name, files).join(" ")}`;
  await succeed(`create /${name}`);
  expect((await succeed(line)).errors).toEndWith("records=180 appended=180\n");
  expect((await succeed(line)).errors).toEndWith("records=180 appended=0\n");
});
