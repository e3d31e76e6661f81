/** `pico import` says which header it has assumed, and which files it takes as new. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pathOf, pico, recordsOf, succeed, url, write } = useFileCommands();
let streamCount = 0;

async function newStream(): Promise<string> {
  streamCount += 1;
  await succeed(`create /s${streamCount}`);
  return `/s${streamCount}`;
}

async function notesOf(name: string, words: string): Promise<string[]> {
  const { errors } = await succeed(`import ${name} ${words}`);
  return errors.split("\n").filter((line) => line.startsWith("pico: "));
}

test.each([
  ["Ada,London\nGrace,New York\n", '"Ada", "London"'],
  ["Ada,unknown\nGrace,85\n", '"Ada", "unknown"'],
  ["Ada,$5\nGrace,$7\n", '"Ada", "$5"'],
  ["apple\nbanana\n", '"apple"'],
])("the first row of %j is named as the header", async (content, names) => {
  write("a.csv", content);
  expect(await notesOf(await newStream(), "a.csv")).toEqual([
    `pico: a.csv: took line 1 as the header: ${names}; if that is wrong, import into a new stream with --columns or --header-line`,
  ]);
});

test("the only line of a file that is CSV by --format is named as the header", async () => {
  write("a.txt", "Ada,London\n");
  expect(await notesOf(await newStream(), "a.txt --format csv")).toEqual([expect.stringContaining("took line 1 as the header")]);
});

test.each(["--columns name,city", "--header-line 2"])("a rerun with %s is warned of the records with the other header", async (flags) => {
  const name = await newStream();
  write("a.csv", "Ada,London\nGrace,NY\nAlan,Wilmslow\n");
  await succeed(`import ${name} a.csv`);
  let interrupt = () => {};
  let errors = "";
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() }, isErrorsTerminal: true });
  self.errors.write = (text) => {
    errors += text;
    if (text.includes("unless you press Ctrl-C")) interrupt();
    return true;
  };
  const onStopSignal = (listener: () => void) => {
    interrupt = listener;
  };
  await runProgram(["import", name, pathOf("a.csv"), ...flags.split(" ")], Object.assign(self, { onStopSignal }));
  expect(errors).toMatch(/a.csv: was imported before with a detected header, .* import into a new stream\n.*nothing is appended yet/);
  expect(await recordsOf(name)).toHaveLength(2);
});

test("a file that was imported as two columns is not appended again, and reading it as one is warned of those records", async () => {
  const name = await newStream();
  write("a.csv", "Name\nLee, Ann\nGarcia, Jose\nKim, Bo\n");
  await succeed(`import ${name} a.csv --header-line 2`);
  expect((await pico(`import ${name} a.csv`)).exitCode).toBe(1);
  expect(await recordsOf(name)).toHaveLength(2);
  expect(await notesOf(name, "a.csv --delimiter ;")).toContainEqual(expect.stringContaining("was imported before with a detected header"));
});

test.each([
  ["has the key column", "name,city\nAda,London\n", "a.csv --key-column name"],
  ["is confirmed", "name,city\nAda,London\n", "a.csv --header-line 1"],
  ["is given", "Ada,London\n", "a.csv --columns name,city"],
])("a header that %s gets no note", async (_, content, words) => {
  write("a.csv", content);
  expect(await notesOf(await newStream(), words)).toEqual([]);
});

test("a header that several files share is named once", async () => {
  write("people/a.csv", "name,city\nAda,London\n");
  write("people/b.csv", "name,city\nGrace,New York\n");
  expect(await notesOf(await newStream(), "people")).toEqual([expect.stringContaining('a.csv: took line 1 as the header: "name"')]);
});

test.each(["a.jsonl", "a.jsonl --label daily"])("importing %s names the file as new once its first record has changed", async (words) => {
  const name = await newStream();
  write("a.jsonl", '{"n":1}\n{"n":2}\n');
  expect(await notesOf(name, words)).toEqual([]);
  write("a.jsonl", '{"n":0}\n{"n":2}\n');
  expect(await notesOf(name, words)).toEqual(["pico: a.jsonl: taken as new, so all rows are appended"]);
  expect(await notesOf(name, words)).toEqual([expect.stringContaining("already imported")]);
});

test("a stream that has records but remembers no import may have forgotten the files, so one note names them", async () => {
  const name = await newStream();
  await client().topic(name).append('{"n":0}');
  for (let n = 0; n < 12; n++) write(`days/${n}.jsonl`, `{"n":${n}}\n`);
  expect(await notesOf(name, "days")).toEqual([expect.stringMatching(/^pico: days.0.jsonl, .* and 2 more: taken as new/)]);
});
