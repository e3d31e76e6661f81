/** The command that a flush prints for a value that did not fit goes through a shell, and DuckDB must then find the right sum. */
import { beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { readIcebergTable } from "../../../../src/cli/import/tables/iceberg-table.ts";
import { runProgram } from "../../../../src/cli/program.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { useFileCommands } from "../../../cli/file-commands.ts";
import { eventually } from "../../../support/eventually.ts";
import { installPackages, run, runScript } from "./python.ts";

setDefaultTimeout(120_000);
beforeAll(installPackages, 480_000);
const { client, succeed, url } = useFileCommands();

async function pico(...words: string[]): Promise<FakeProcess> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() } });
  expect([await runProgram(words, self), self.errorText]).toEqual([0, expect.any(String)]);
  return self;
}

async function runInShell(command: string): Promise<void> {
  const words = await run(["sh", "-c", `pico() { printf '%s\\0' "$@"; }; ${command}`]);
  await pico(...words.split("\0").slice(0, -1));
}

/** Returns the commands that the flush prints. */
async function flush(name: string): Promise<string[]> {
  const { outputText, errorText } = await pico("topic", "flush", name);
  expect(outputText).toMatch(/^file:.*\n$/);
  return errorText.split("\n").filter((line) => line.startsWith("  pico "));
}

async function append(name: string, path: string, ...values: readonly unknown[]): Promise<void> {
  const records = values.map((value, at) => ({ key: String(at), body: JSON.stringify({ [path]: value }) }));
  await client().topic(name).append(records);
}

async function currentFilesOf(directory: string): Promise<string[]> {
  const version = await Bun.file(`${directory}/metadata/version-hint.text`).text();
  const { files } = await readIcebergTable(directory, `${directory}/metadata/v${version.trim()}.metadata.json`);
  return [...files.keys()];
}

/** Waits for the table's backfill, and evaluates the expression over all its rows, or those of the plain files. */
async function evaluate(name: string, expression: string): Promise<string> {
  const topic = client().topic(name);
  const { location, table } = await topic.flushFiles();
  await eventually("the backfill", async () => (await topic.settings()).filesStatus?.backfill === undefined);
  const directory = location.slice("file://".length);
  const paths = table === undefined ? [`${directory}/date=*/*.parquet`] : await currentFilesOf(directory);
  const files = paths.map((path) => `'${path.replaceAll("'", "''")}'`).join(", ");
  const [[[value]]] = JSON.parse(
    await runScript("query.py", `select (${expression})::text from read_parquet([${files}], union_by_name = true)`),
  );
  return value;
}

test.each([
  ["a stream's table", "/table", "iceberg", "create /table"],
  ["a topic's table", "/topic-table", "iceberg", "create /topic-table --partitions 3"],
  ["a stream's plain files", "/plain", "parquet", "create /plain"],
  ["a topic's plain files", "/topic-plain", "parquet", "create /topic-plain --partitions 3"],
])("the printed command corrects the sum of %s, whose column is too narrow", async (_, name, format, create) => {
  await succeed(create);
  await append(name, "total", 260, 260);
  await succeed(`topic set ${name} --files ${format} --columns total:long`);
  expect(await flush(name)).toEqual([]);
  await append(name, "total", 19.99);
  const command = (await flush(name)).at(-1) ?? "";
  expect(await evaluate(name, "sum(total)")).toBe("520");
  expect((await pico("topic", "describe", name)).errorText).toContain("the column total (long) is null for values that did not fit it");

  await runInShell(command);
  expect(await evaluate(name, "sum(total)")).toBe("539.990000000");
  expect(await flush(name)).toEqual([]);
});

test("the first command for plain files adds a column for later records, and ends the note", async () => {
  await succeed("create /kept --files parquet --columns total:long");
  await append("/kept", "total", 260, 19.99);
  const [command = ""] = await flush("/kept");
  await runInShell(command);
  await append("/kept", "total", 0.5, 2);
  expect([await flush("/kept"), await evaluate("/kept", "sum(total_2)")]).toEqual([[], "2.500000000"]);
});

test("a stray text in a column of numbers does not lead to a command that breaks the sum", async () => {
  await succeed("create /text --files iceberg --columns total:long");
  await append("/text", "total", 260, 19.99, "n/a");
  const [command = ""] = await flush("/text");
  await runInShell(command);
  expect([await evaluate("/text", "sum(total)"), await flush("/text")]).toEqual(["279.990000000", []]);
});

test("the printed commands work for a stream and fields whose names need quoting", async () => {
  const name = "/it's a $HOME; 100% #1?";
  const paths = ["it's $(net) `price`", "net, gross", "a=b", "-x", " padded ", '["x"]', "größe:€"];
  const topic = client().topic(name);
  await client().stream(name).create({ files: "iceberg" });
  await topic.updateSettings({ columns: paths.map((path, at) => ({ name: `c${at}`, type: "long", path })) });
  for (const path of paths) await append(name, path, 260, 19.99);
  const commands = await flush(name);
  expect(commands).toHaveLength(paths.length);
  for (const command of commands) await runInShell(command);
  const sums = await evaluate(name, `concat_ws(' ', ${paths.map((_, at) => `sum(c${at})`).join(", ")})`);
  expect(sums.split(" ")).toEqual(paths.map(() => "279.990000000"));
});
