/** Files that hold more than their user means to import: changed files, and rows of units. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";
import { textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(60_000);
const { pathOf, recordsOf, succeed, url, write } = useFileCommands();

const linesOf = (...values: object[]) => values.map((value) => `${JSON.stringify(value)}\n`).join("");
const idsOf = async (name: string) => (await recordsOf(name)).map(({ body }) => JSON.parse(textOf(body) ?? "").id);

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
