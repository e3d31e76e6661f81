import { expect, test } from "bun:test";
import { loadCommands } from "../../src/cli/commands.ts";

test("the name of each command loads that command alone", async () => {
  const all = await loadCommands("help");
  expect(all.length).toBeGreaterThan(20);
  for (const command of all) expect(await loadCommands(command.name)).toEqual([command]);
});

test.each(["", "--help", "completion", "qeueu", "constructor"])("the word %j loads every command", async (word) => {
  expect(await loadCommands(word)).toEqual(await loadCommands("help"));
});
