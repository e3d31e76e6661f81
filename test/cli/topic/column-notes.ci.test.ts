/** What the command line says about typed columns, and what follows once its advice is taken. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import * as backfill from "../../../src/services/export/iceberg/backfill.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(120_000);

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns stderr. */
async function pico(line: string, { input = "", exitCode = 0 } = {}): Promise<string> {
  const self = new FakeProcess({ input });
  expect([await runProgram([...line.split(" "), "--endpoint", node.pico], self), self.errorText]).toEqual([exitCode, expect.any(String)]);
  return self.errorText;
}

test("the printed command reaches the same server, and has no token", async () => {
  await pico("create /orders --files iceberg --columns total:long");
  await pico("append /orders", { input: '{"total":19.99}\n' });
  const command = `  pico topic set /orders --columns 'total:decimal(38,9)' --backfill --endpoint ${node.pico}`;
  expect(await pico("topic flush /orders")).toEndWith(`${command}\n`);
  expect(await pico("topic describe /orders --token secret")).toEndWith(`${command} --token TOKEN\n`);
});

test("a flush says that a backfill is still running", async () => {
  await pico("create /slow --files iceberg --columns total:long");
  await pico("append /slow", { input: '{"total":19.99}\n' });
  await pico("topic flush /slow");
  using _stuck = spyOn(backfill, "backfillFiles").mockRejectedValue(new PicoError("storage_failed", "the store is slow"));
  await pico("topic set /slow --backfill");
  const topic = new PicoClient({ url: node.pico }).topic("/slow");
  await eventually("the count of the rows", async () => (await topic.settings()).filesStatus?.backfill?.remainingRecords === 1);
  expect(await pico("topic flush /slow")).toContain("the backfill has filled 0 of 1 row, and the table gets new columns and types when");
});

test("a new column starts a backfill, and says so, unless that is turned off", async () => {
  await pico("create /added --files iceberg");
  await pico("append /added", { input: '{"a":1,"b":2}\n' });
  await pico("topic flush /added");
  using _stuck = spyOn(backfill, "backfillFiles").mockRejectedValue(new PicoError("storage_failed", "the store is slow"));
  expect(await pico("topic set /added --columns a:long --no-backfill")).toBe("");
  expect(await pico("topic set /added --columns b:long")).toMatch(
    /the backfill (has filled 0 of 1 row|is still counting).* run: pico topic describe/,
  );
});

test("a flush names the unit of a time that was guessed before it, and reports bodies that are not JSON", async () => {
  await pico("create /times --files iceberg --columns at:timestamp,page:string");
  await pico("append /times", { input: '{"at":1896000000000,"page":"/"}\nhello\n' });
  await new PicoClient({ url: node.pico }).topic("/times").flushFiles();
  expect((await pico("topic flush /times")).split("\n")).toEqual([
    "pico: the column at (timestamp) reads numbers as milliseconds since 1970",
    expect.stringContaining("could not be read as JSON objects"),
    "",
  ]);
  expect(await pico("topic describe /times")).toContain("could not be read as JSON objects");
});

test("a deploy keeps a column that has been widened, and any other request for the narrow type is told the wide one", async () => {
  const deploy = "create /deployed --update --files iceberg --columns total:long";
  await pico(deploy);
  await pico("topic set /deployed --columns total:decimal --backfill");
  expect(await pico(deploy)).toContain("kept the column total as decimal(38,9), which is wider than long");
  expect((await new PicoClient({ url: node.pico }).topic("/deployed").settings()).columns).toMatchObject([{ type: "decimal(38,9)" }]);
  const error = await pico("topic set /deployed --columns total:long", { exitCode: 1 });
  expect(error).toContain("if the column has been widened, replace long with decimal(38,9)");
  expect(error).not.toContain("--backfill");
});

test("each command names the columns that are not called like their fields, and stdout stays as it was", async () => {
  const columns = "date:date,n:long,user.id:long,2fa:boolean,buyer=name:string";
  const notes =
    "pico: the column date has your field, so directories of plain files start with pico_date=\n" +
    "pico: query the fields user.id as user_id, 2fa as body_2fa\n";
  expect(await pico(`create /named --content-type application/json --files parquet --columns ${columns}`)).toBe(`${notes}created=true\n`);
  for (const line of ["topic describe /named", "topic set /named --columns date:date"]) {
    const self = new FakeProcess({});
    await runProgram([...line.split(" "), "--endpoint", node.pico], self);
    expect([self.errorText, self.outputText]).toEqual([notes, expect.stringContaining(`\ncolumns=${columns}\n`)]);
  }
  await pico("create /chosen --content-type application/json");
  await pico("append /chosen", { input: '{"Key":"a"}\n' });
  expect(await pico("topic set /chosen --files parquet --columns auto")).toContain("so query the standard column as pico_key\n");
});

test("a field that comes after the first plain file gets another name, which later commands keep", async () => {
  await pico("create /begun --content-type application/json --files parquet");
  await pico("append /begun", { input: '{"key":"a"}\n' });
  await pico("topic flush /begun");
  const note = "pico: query the field key as body_key, because this export already uses the name key for itself\n";
  expect(await pico("topic set /begun --columns auto")).toContain(note);
  expect(await pico("topic set /begun --columns key:string")).toBe(note);
  expect(await pico("create /begun --update --files parquet --columns key:string")).toContain(note);
  const { columns } = await new PicoClient({ url: node.pico }).topic("/begun").settings();
  expect(columns).toEqual([{ name: "body_key", type: "string", path: "key" }]);
});

test("a guessed time gets autoWiden, unlike a boolean or a text", async () => {
  await pico("create /guessed --content-type application/json");
  await pico("append /guessed", { input: '{"updated_at":1790000000,"paid":true,"note":"a"}\n' });
  await pico("topic set /guessed --columns auto");
  const { columns = [] } = await new PicoClient({ url: node.pico }).topic("/guessed").settings();
  expect(columns.map(({ type, autoWiden }) => [type, autoWiden])).toEqual([
    ["timestamp", true],
    ["boolean", undefined],
    ["string", undefined],
  ]);
});

test.each([
  ["without", "2030-01-31T12:00:00Z", "2030-01-31T13:00:00", "timestamp_ntz"],
  ["with", "2030-01-31T12:00:00", "2030-01-31T13:00:00Z", "timestamp"],
])("times %s a zone that do not fit a guessed column get a second one, which holds them", async (preposition, sampled, later, type) => {
  const name = `/${preposition}-zone`;
  await pico(`create ${name} --content-type application/json`);
  await pico(`append ${name}`, { input: `{"at":"${sampled}"}\n` });
  await pico(`topic set ${name} --files iceberg --columns auto`);
  await pico(`append ${name}`, { input: `{"at":"${later}"}\n{"at":"${later}"}\n` });
  const flags = `--columns at_2=at:${type}`;
  const notes = await pico(`topic flush ${name}`);
  expect(notes).toEndWith(`; for times ${preposition} a zone, add a second column with ${flags}\n`);

  await pico(`topic set ${name} ${flags}`);
  const status = () => new PicoClient({ url: node.pico }).topic(name).flushFiles();
  await eventually(async () => (await status()).backfill === undefined);
  // Each column lacks only the times that the other has.
  expect((await status()).misfits).toEqual({ at: 2, at_2: 1 });
  expect(await pico(`topic describe ${name}`)).not.toContain("add a second column");
});

test.each(["iceberg", "parquet"])("a flush and a description say that a column of numbers has become text, for %s", async (format) => {
  const name = `/text-${format}`;
  await pico(`create ${name} --content-type application/json`);
  await pico(`append ${name}`, { input: '{"n":9007199254740993,"label":"a"}\n' });
  await pico(`topic set ${name} --files ${format} --columns auto`);
  await pico(`append ${name}`, { input: '{"n":1e-40}\n' });
  const note = "pico: the column n has become a string, because no type of numbers holds all its values; cast it to sum or compare them\n";
  expect(await pico(`topic flush ${name}`)).toBe(note);
  await pico(`topic set ${name} --columns other:long`);
  expect(await pico(`topic describe ${name}`)).toBe(note);
  await pico(`topic set ${name} --drop-columns n`);
  expect(await pico(`topic describe ${name}`)).toBe("");
});

test("the advice for auto without records keeps the names of the fields", async () => {
  const command = "pico topic set /empty --files parquet --columns auto";
  expect(await pico("create /empty --files parquet --columns auto", { exitCode: 2 })).toContain(
    `without --files and --columns, append some, then run ${command}`,
  );
  await pico("create /empty --content-type application/json");
  expect(await pico(command.slice("pico ".length), { exitCode: 2 })).toContain("append some, then turn on --files together with it");
  await pico("append /empty", { input: '{"key":"a"}\n' });
  expect(await pico(command.slice("pico ".length))).toContain("so query the standard column as pico_key");
});

test("a flush names a column that is null in every row, until it has a value", async () => {
  await pico("create /typo --content-type application/json --files iceberg --columns cents:long");
  expect(await pico("topic flush /typo")).toBe("");
  await pico("append /typo", { input: '{"cents":1999}\n' });
  await pico("topic flush /typo");
  await pico("topic set /typo --columns cnets:long");
  expect(await pico("topic flush /typo")).toBe(
    'pico: the column cnets (long) is null in every row; check that the bodies have the field "cnets"\n',
  );
  await pico("append /typo", { input: '{"cnets":1}\n' });
  expect(await pico("topic flush /typo")).toBe("");
});

test.each(["--content-type application/json", "--content-type application/json -p 2", "--content-type text/plain"])(
  "an append stops at an array that would be a row of nulls, with %s",
  async (flags) => {
    const name = `/array${flags.replace(/\W/g, "")}`;
    const input = '{"n":0}\n [{"n":1},{"n":2}]\n';
    await pico(`create ${name} ${flags}`);
    await pico(`append ${name}`, { input });
    await pico(`topic set ${name} --columns n:long`);
    expect(await pico(`append ${name}`, { input, exitCode: 1 })).toMatch(/line 2 has a JSON array, .* jq -c .*; 1 (value|line) is durable/);
    if (flags.endsWith("plain")) await pico(`append ${name}`, { input: "[info] started\n" });
    const body = JSON.stringify({ source: name });
    await fetch(`${node.pico}/_sys/queues${name}`, { method: "PUT", headers: { "content-type": "application/json" }, body });
    await pico(`append ${name}`, { input });
  },
);
