/** `pico group ls`: lists consumer groups. */
import { readClientSettings } from "../connection/client-flags.ts";
import { LIST_PREFIX_OPERAND, parseListPrefix } from "../connection/list-prefix.ts";
import { openGroupClient } from "../connection/open-group.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printLines } from "../output/stream-lines.ts";

export const GROUP_LS_COMMAND: CommandDefinition = {
  name: "ls",
  summary: "list the groups",
  description: ["Prints the name of each group in the cluster, one per line and in byte order."],
  operands: [LIST_PREFIX_OPERAND],
  flags: [defineCallFlag("--json", null, "print one JSON object per line", null)],
  isClient: true,
  examples: [{ line: "pico group ls", description: "list all groups" }],
  async run({ operands: [prefix], values, self }) {
    const selection = parseListPrefix(prefix);
    const isJson = values.isOn("--json");
    for await (const name of openGroupClient(await readClientSettings(values, self)).listGroups(selection)) {
      await printLines(self, [isJson ? JSON.stringify({ name }) : name]);
    }
    return 0;
  },
};
