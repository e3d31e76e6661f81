/** `pico topic drop-table` and `--table-retention-days`, against a node in memory. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(180_000);
const TERMINAL = { isInputTerminal: true, isErrorsTerminal: true };

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns the exit code, followed by stderr and stdout. */
async function pico(line: string, options: ConstructorParameters<typeof FakeProcess>[0] = {}): Promise<string> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico }, ...options });
  return `${await runProgram(line.split(" "), self)} ${self.errorText}${self.outputText}`;
}

async function makeTable(name: string, flags = ""): Promise<void> {
  expect(await pico(`create ${name} --content-type application/json --files iceberg${flags}`)).toStartWith("0 ");
  await pico(`append ${name}`, { input: "{}\n{}\n" });
  expect(await pico(`topic flush ${name}`)).toStartWith("0 ");
}

async function statesOf(name: string): Promise<string[]> {
  const { tables } = await (await fetch(`${node.pico}/_sys/tables${name}`)).json();
  return tables.map(({ state }: { state: string }) => state);
}

test("a table is dropped only after a yes", async () => {
  await makeTable("/asked", " -p 2");
  expect(await pico("topic drop-table /asked")).toMatch(/^2 .*add --yes/);
  expect(await pico("topic drop-table /asked", { ...TERMINAL, input: "\n" })).toMatch(/^1 Delete the table of \/asked, with 2 rows in /);
  expect((await fetch(`${node.pico}/_sys/tables/asked`, { method: "DELETE" })).status).toBe(400);
  expect(await statesOf("/asked")).toEqual(["current"]);
  expect(await pico("topic drop-table /asked", { ...TERMINAL, input: "y\n" })).toMatch(/^0 .*dropped=true\n$/);
  expect(await pico("topic drop-table /asked --yes")).toBe("0 dropped=false\n");
  expect((await pico("read /asked")).match(/\t\{\}\n/g)).toHaveLength(2);
});

test("of the tables of a name that was used again, only the selected one is dropped", async () => {
  await makeTable("/again");
  await pico("delete /again");
  await makeTable("/again");
  const [, id] = /^2 .*several tables; pass --id (\d+) for an earlier table/.exec(await pico("topic drop-table /again --yes")) ?? [];
  expect(await pico("topic drop-table /again --yes --id 999999")).toMatch(/^2 .*no table with the id 999999/);
  expect((await fetch(`${node.pico}/_sys/tables/asked?id=${id}`, { method: "DELETE" })).status).toBe(404);
  await eventually("the earlier table is dropped", async () => (await pico(`topic drop-table /again --yes --id ${id}`)).startsWith("0 "));
  expect(await statesOf("/again")).toEqual(["current"]);
});

test("the table of a deleted stream is not taken for that of a new stream with its name", async () => {
  await makeTable("/reused");
  await pico("delete /reused");
  await pico("create /reused");
  expect(await pico("topic drop-table /reused --yes")).toMatch(/^2 .*only the table of an earlier stream; pass --id \d+/);
  expect(await statesOf("/reused")).toEqual(["former"]);
  await pico("delete /reused");
  await eventually("it is dropped", async () => (await pico("topic drop-table /reused --yes")).endsWith("dropped=true\n"));
});

test("a new table does not add its misfits to those of the dropped one", async () => {
  const misfits = async () => (await (await fetch(`${node.pico}/_streams/misfits`)).json()).filesStatus.misfits;
  await pico("create /misfits --content-type application/json --files iceberg --columns n:long");
  await pico("append /misfits", { input: '{"n":"many"}\n' });
  await pico("topic flush /misfits");
  const before = await misfits();
  expect(Object.values(before)).toEqual([1]);
  await pico("topic drop-table /misfits --yes");
  await pico("topic set /misfits --files iceberg");
  await pico("topic flush /misfits");
  expect(await misfits()).toEqual(before);
});

test("the retention of a table is repeated in words, shown, and takes no unit", async () => {
  expect(await pico("create /kept --files iceberg --table-retention-days 90")).toContain("appended more than 90 whole days ago");
  expect(await pico("topic describe /kept")).toContain(" table-retention-days=90\n");
  expect(await pico("create /plain --files parquet --table-retention-days 90")).toContain("it never deletes plain files");
  for (const days of ["0", "90d", "1.5", "86400000"]) {
    expect(await pico(`topic set /kept --table-retention-days ${days}`)).toMatch(/^2 .*is not a number of days/);
  }
  expect(await pico("topic set /kept --table-retention-days none")).not.toContain("table-retention");
});

test.each([
  ["/w/a", "w.a"],
  ["/top", "default.top"],
  ["/w/b.c", 'w."b.c"'],
])("the name of the table of %s is refused, and the error names the stream", async (name, table) => {
  await makeTable(name);
  expect(await pico(`topic describe ${name}`)).toContain(`files-table=${table}\n`);
  const result = await pico(`topic drop-table ${table} --yes`);
  expect([result[0], result]).toEqual(["2", expect.stringContaining(`is the table of ${name}; pass the stream's name`)]);
  expect(await statesOf(name)).toEqual(["current"]);
  expect(await pico(`topic drop-table ${name} --yes`)).toEndWith("dropped=true\n");
  expect(await pico(`topic drop-table ${table} --yes`)).toBe("0 dropped=false\n");
});
