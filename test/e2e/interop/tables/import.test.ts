/** `pico import` of the tables that deltalake and PyIceberg write in `write_tables.py`. */
import { beforeAll, describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import fs from "node:fs/promises";
import { join } from "node:path";
import { encodeContainer, field, record } from "../../../../src/services/export/iceberg/avro.ts";
import { textOf, useFileCommands } from "../../../cli/file-commands.ts";
import { installPython, run } from "../files/python.ts";

setDefaultTimeout(60_000);
const { client, pathOf, pico, recordsOf, succeed, write } = useFileCommands();

let recreatedMetadata = "";
let streamCount = 0;

beforeAll(async () => {
  const python = await installPython("table-writers-python", join(import.meta.dir, "requirements-writers.txt"));
  recreatedMetadata = (await run([python, join(import.meta.dir, "write_tables.py"), pathOf("")])).trim();
}, 600_000);

const userOf = (id: number) => ({ id, email: `${id}@example.org`, region: id % 2 === 1 ? "eu" : "us west" });
const USERS = [1, 2, 3].map(userOf);
const linesOf = (...values: object[]) => values.map((value) => `${JSON.stringify(value)}\n`).join("");
const logName = (table: string, version: number) => `${table}/_delta_log/${String(version).padStart(20, "0")}`;
const find = (pattern: string) => [...new Bun.Glob(pattern).scanSync({ cwd: pathOf(""), onlyFiles: false })].sort();

/** Imports into a new stream, and returns its rows by id. */
async function importRows(operands: string) {
  const name = `/s${streamCount++}`;
  await client().stream(name).create();
  const { exitCode, errors } = await pico(`import ${name} ${operands}`);
  const rows = (await recordsOf(name)).map(({ body }) => JSON.parse(textOf(body) ?? ""));
  return { exitCode, errors, rows: rows.sort((left, right) => left.id - right.id) };
}

async function expectRefusal(operands: string, problem: string): Promise<void> {
  const result = await importRows(operands);
  expect(result).toMatchObject({ exitCode: 1, rows: [], errors: expect.stringContaining(problem) });
  expect(result.errors).toMatch(/(?:delta|iceberg)_scan\(.*nothing was appended/);
}

/** Returns the name of a copy, for a change that the two libraries cannot make. */
function copyTable(name: string): string {
  const copy = `copy-${streamCount++}`;
  cpSync(pathOf(name), pathOf(copy), { recursive: true });
  return copy;
}

test.each([
  "delta-plain",
  "delta-partitioned",
  "delta-vectors-enabled",
  "delta-vacuumed",
  "delta-checkpoint",
  "iceberg-plain",
  "iceberg-plain/*",
  "iceberg-plain/data",
  "iceberg-version-1/data",
  "iceberg-zstd/data",
  "iceberg-moved/data",
  "iceberg-partitioned/data",
  "iceberg-added-inside/data",
  "iceberg-cleaned/data",
])("%s gives its rows", async (operand) => {
  expect(await importRows(operand)).toEqual({ exitCode: 0, rows: USERS, errors: "records=3 appended=3\n" });
});

test.each(["delta-nested", "iceberg-nested"])("%s gives its structs, lists and maps", async (operand) => {
  const row = { day: "2030-01-31", address: { city: "Oslo", zip: "0150" }, items: [{ sku: "a" }], labels: { tier: "gold" } };
  expect(await importRows(operand)).toMatchObject({ exitCode: 0, rows: [row] });
});

test.each(["delta-added-column", "iceberg-added-column"])("the older rows of %s lack that column", async (operand) => {
  expect((await importRows(operand)).rows).toEqual([{ id: 1, region: "eu" }, userOf(2), userOf(3)]);
});

test.each([
  ["delta-mapped", 'has a column "col-'],
  ["delta-deleted", "has rows that its table has deleted"],
  ["delta-deleted/region=eu", "has rows that its table has deleted"],
  ["delta-deleted/*", "has rows that its table has deleted"],
  ["delta-log-gap", "log lacks version 1"],
  ["delta-missing-file", "is missing"],
  ["delta-missing-file/*", "is missing"],
  ["lake", "is missing"],
  ["delta-changed-file", "bytes, but its table expects"],
  ["iceberg-plain/metadata", "would not be read"],
  ["iceberg-deleted/data", "has rows that its table has deleted"],
  ["iceberg-rolled-back/data", "has rows that its table has deleted"],
  ["iceberg-failed-write/data", "not committed"],
  ["iceberg-bucketed/data", 'has "id_bucket" in its path'],
  ["iceberg-by-day/data", 'has "at_day" in its path'],
  ["iceberg-dropped-and-renamed/data", 'column "email" that its table has dropped'],
  ["iceberg-dropped-and-added/data", 'column "email" that its table has dropped'],
  ["iceberg-nested-drop/data", 'column "address.zip" that its table has dropped'],
  ["iceberg-renamed/data", 'column "email" that its table calls "contact"'],
  ["iceberg-added-outside/data", "first.parquet would not be read"],
  ["iceberg-only-outside", "second.parquet would not be read"],
  ["iceberg-missing-file/data", "is missing"],
  ["iceberg-missing-manifest/data", "cannot read the table's manifest"],
])("%s is refused with a query, and says: %s", expectRefusal);

test.each([
  ["delta-mapped/**/*.parquet", "that its table calls"],
  ["iceberg-renamed/data/*.parquet", "that its table calls"],
  ["iceberg-rolled-back/data/*.parquet", "has rows that its table has deleted"],
])("the pattern %s is refused like its table, also if a shell has expanded it", async (pattern, problem) => {
  await expectRefusal(pattern, problem);
  await expectRefusal(find(pattern).join(" "), problem);
});

test("a pattern is refused if the metadata of its table cannot be read", async () => {
  await expectRefusal("iceberg-missing-manifest/data/*.parquet", "cannot read the table's manifest");
});

test("a pattern gives the rows of a plain table", async () => {
  expect(await importRows("delta-partitioned/*/*.parquet")).toMatchObject({ exitCode: 0, rows: USERS });
});

test.each(["iceberg-bucketed/data/*/*.parquet", "iceberg-missing-manifest/data/*.parquet"])(
  "one named file of %s is imported as it is, with the query in a note",
  async (pattern) => {
    const { exitCode, errors, rows } = await importRows(find(pattern)[0] ?? "");
    expect([exitCode, rows.length > 0, errors]).toEqual([0, true, expect.stringContaining("_scan(")]);
  },
);

test.each(["delta-plain", "iceberg-plain"])("a column=value directory above %s gets a note with the remedy", async (table) => {
  const copy = `above-${table}/env=prod/t`;
  cpSync(pathOf(table), pathOf(copy), { recursive: true });
  const { rows, errors } = await importRows(copy);
  expect(rows).toEqual(USERS.map((user) => ({ ...user, env: "prod" })));
  expect(errors.match(/adds the field "env".* run the command in \S+env=prod\/t /g)).toHaveLength(1);
});

test("the data files of an Iceberg table without its metadata are refused, unless they are named", async () => {
  const table = copyTable("iceberg-deleted");
  rmSync(pathOf(`${table}/metadata`), { recursive: true });
  const pattern = `${table}/data/*.parquet`;
  for (const operand of [table, `${table}/data`, pattern]) await expectRefusal(operand, "whose metadata was not found");
  const { exitCode, errors } = await importRows(find(pattern).join(" "));
  expect([exitCode, errors.match(/whose metadata was not found/g)?.length]).toEqual([0, 1]);
});

test("a file without field ids is plain, even if it is named like an Iceberg table's", async () => {
  const copy = "lookalike/00000-0-0b1c2d3e-0000-4000-8000-000000000000.parquet";
  cpSync(pathOf(find("delta-plain/*.parquet")[0] ?? ""), pathOf(copy));
  expect(await importRows("lookalike")).toMatchObject({ exitCode: 0, errors: expect.stringMatching(/^records=/) });
});

describe("a Delta table", () => {
  const firstAdd = (table: string) =>
    JSON.parse(/^\{"add".*/m.exec(readFileSync(pathOf(`${logName(table, 0)}.json`), "utf8"))?.[0] ?? "").add;

  test("gives null and escaped values of its partitions", async () => {
    expect((await importRows("delta-null-partition")).rows.map(({ region }) => region)).toEqual([null, "a/b=c%"]);
  });

  test("gives one partition, with a note if another is missing", async () => {
    expect(await importRows("delta-partitioned/region=eu")).toMatchObject({
      rows: [userOf(1), userOf(3)],
      errors: "records=2 appended=2\n",
    });
    expect(await importRows("delta-missing-file/region=*")).toMatchObject({
      rows: [userOf(2)],
      errors: expect.stringContaining("is missing"),
    });
  });

  test("gives neither its log nor an uncommitted file, also if a shell has listed its directory", async () => {
    const table = copyTable("delta-plain");
    write(`${table}/uncommitted.jsonl`, linesOf(userOf(4)));
    for (const operands of [table, find(`${table}/*`).join(" ")]) {
      expect(await importRows(operands)).toMatchObject({ rows: USERS, errors: expect.stringContaining("uncommitted.jsonl: skipped") });
    }
  });

  test.each(["empty", "unreadable"])("whose log is %s is refused", async (state) => {
    const table = copyTable("delta-plain");
    const log = pathOf(`${table}/_delta_log`);
    rmSync(log, { recursive: true });
    mkdirSync(log);
    // Real permissions would not stop root.
    const { readdir } = fs;
    const denied = Object.assign(new Error("permission denied"), { code: "EACCES" });
    using _ = spyOn(fs, "readdir").mockImplementation((path, options) =>
      state === "unreadable" && path === log ? Promise.reject(denied) : readdir(path, options),
    );
    const problem = state === "empty" ? "the table's log has no protocol" : "cannot read the table's log";
    for (const operand of [table, `${table}/*.parquet`]) await expectRefusal(operand, problem);
  });

  test("with a deletion vector is refused", async () => {
    const table = copyTable("delta-vectors-enabled");
    const add = firstAdd(table);
    write(`${logName(table, 1)}.json`, linesOf({ add: { ...add, deletionVector: { cardinality: 1 } } }, { remove: add }));
    await expectRefusal(table, "has rows that its table has deleted");
  });

  test.each([
    [{ minReaderVersion: 3, readerFeatures: ["catalogManaged"] }, 'the feature "catalogManaged"'],
    [{ minReaderVersion: 4 }, "a reader of version 4"],
  ])("with the protocol %j is refused", async (protocol, problem) => {
    const table = copyTable("delta-plain");
    write(`${logName(table, 2)}.json`, linesOf({ protocol }));
    await expectRefusal(table, problem);
  });

  test.each([
    ["x1", "neither in its rows nor in its path"],
    ["region=asia", "that its table does not confirm"],
  ])("with a partition in the directory %s is refused", async (directory, problem) => {
    const table = copyTable("delta-partitioned");
    renameSync(pathOf(`${table}/region=eu`), pathOf(`${table}/${directory}`));
    for (const name of find(`${table}/_delta_log/*.json`)) {
      write(name, readFileSync(pathOf(name), "utf8").replaceAll("region=eu/", `${directory}/`));
    }
    await expectRefusal(table, problem);
  });

  test("whose checkpoint lacks a part is refused", async () => {
    const table = copyTable("delta-checkpoint");
    const checkpoint = pathOf(`${logName(table, 1)}.checkpoint`);
    renameSync(`${checkpoint}.parquet`, `${checkpoint}.0000000001.0000000002.parquet`);
    await expectRefusal(table, "log lacks version 0");
  });

  test("that was optimized since an import gets a note before its rows are repeated", async () => {
    for (const name of ["/optimized", "/fresh"]) await succeed(`create ${name}`);
    await succeed("import /optimized delta-fragmented");
    expect((await succeed("import /optimized delta-optimized")).errors).toContain("replaces other files");
    for (const name of ["/optimized", "/fresh"]) expect((await succeed(`import ${name} delta-optimized`)).errors).not.toContain("replaces");
  });
});

describe("an Iceberg table", () => {
  function readNewestMetadata(table: string) {
    return JSON.parse(readFileSync(pathOf(find(`${table}/metadata/*.metadata.json`).at(-1) ?? ""), "utf8"));
  }

  test("without a snapshot gives no rows", async () => {
    expect(await importRows("iceberg-empty")).toMatchObject({ exitCode: 0, rows: [] });
  });

  test("that was created again is refused with a query for the new table, also through a link", async () => {
    symlinkSync(pathOf("iceberg-recreated/data"), pathOf("link"));
    for (const operand of ["iceberg-recreated/data", "link"]) await expectRefusal(operand, recreatedMetadata);
  });

  test("is refused if its newest metadata, which is compressed, gives old rows a default", async () => {
    const table = copyTable("iceberg-plain");
    const metadata = readNewestMetadata(table);
    metadata.schemas[0].fields.push({ id: 9, name: "tier", type: "string", required: false, "initial-default": "free" });
    for (const name of find(`${table}/metadata/*.metadata.json`)) rmSync(pathOf(name));
    write(`${table}/metadata/v9.metadata.json`, "{}");
    write(`${table}/metadata/v10.gz.metadata.json`, Bun.gzipSync(JSON.stringify({ ...metadata, "format-version": 3 })));
    await expectRefusal(table, 'lacks the column "tier"');
  });

  test("with a delete file is refused", async () => {
    const table = copyTable("iceberg-plain");
    const dataFile = record("r2", [field(134, "content", "int"), field(100, "file_path", "string")]);
    const entry = record("manifest_entry", [field(0, "status", "int"), field(2, "data_file", dataFile)]);
    const manifest = encodeContainer(entry, {}, ["s3://lake/deletes.parquet"], (writer, url) => {
      const [added, positionDeletes] = [1, 1];
      writer.long(added);
      writer.long(positionDeletes);
      writer.string(url);
    });
    const [name = ""] = find(`${table}/metadata/*-m0.avro`);
    // A manifest must not be shorter than its list says, and blocks without records make it longer.
    const emptyBlock = Buffer.concat([Uint8Array.of(0, 0), manifest.subarray(-16)]);
    write(name, Buffer.concat([manifest, ...Array(1000).fill(emptyBlock)]));
    await expectRefusal(table, "deletes.parquet deletes rows");
  });
});
