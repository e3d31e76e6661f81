import { expect, test } from "bun:test";
import { TOP_COMMANDS } from "../../src/cli/commands.ts";
import { runProgram } from "../../src/cli/program.ts";
import { FakeProcess } from "./fake-process.ts";

async function outputOf(words: string): Promise<string> {
  const self = new FakeProcess({});
  expect(await runProgram(words.split(" "), self)).toBe(0);
  return self.outputText;
}

test.each(TOP_COMMANDS.map((command) => [command.name, command] as const))(
  "the list of commands shows whether %s has flags, and its operands",
  async (name, { usage = "", load }) => {
    const [usageLine = ""] = (await outputOf(`${name} --help`)).split("\n");
    const details = await load();
    const operands = "operands" in details ? usageLine.replace(`Usage: pico ${name} [options]`, "") : "";
    expect(usage).toBe(`${details.flags.length > 0 ? "[options]" : ""}${operands}`.trim());
  },
);

test.each([
  "help ls",
  "help -- ls",
  "-- help ls",
  "--http2 ls --help",
  "--profile=queue ls --help",
  "--profile queue ls --help",
  "--profile --token ls --help",
  "help --profile completion ls",
  "ls queue --help",
])("pico %s prints the whole help of ls", async (words) => {
  const output = await outputOf(words);
  expect(output).toContain("Examples:");
  expect(output).toBe(await outputOf("ls --help"));
});
