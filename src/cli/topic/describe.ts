/** `pico topic describe`: prints a topic's settings. */
import type { StreamSettings } from "../../client/core/stream-handle.ts";
import { normalizeName } from "../../client/core/stream-path.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandCall, type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { describeRetention, printLines } from "../output/stream-lines.ts";

export const SETTINGS_JSON_FLAG = defineCallFlag("--json", null, "print the settings as a JSON object", null);

export const TOPIC_DESCRIBE_COMMAND: CommandDefinition = {
  name: "describe",
  summary: "print the settings",
  description: ['Prints one line, for example "name=/orders partitions=1 retention=7d retention-bytes=none".'],
  operands: [STREAM_OPERAND],
  flags: [SETTINGS_JSON_FLAG],
  isClient: true,
  examples: [{ line: "pico topic describe /orders", description: "show how long the stream keeps its records" }],
  async run(call) {
    const [name = ""] = call.operands;
    await printSettings(call, await openStream(readClientSettings(call.values), name, null).settings());
    return 0;
  },
};

export function printSettings({ operands: [operand = ""], values, self }: CommandCall, settings: StreamSettings): Promise<void> {
  const name = normalizeName(operand);
  if (values.isOn("--json")) return printLines(self, [JSON.stringify({ name, ...settings })]);
  return printLines(self, [`name=${name} partitions=${settings.partitions} ${describeRetention(settings)}`]);
}
