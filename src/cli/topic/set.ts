/** `pico topic set`: changes a topic's settings. */
import { PicoError } from "../../lib/errors.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { readRetentionFlags, retentionFlags } from "../streams/retention-flags.ts";
import { printSettings, SETTINGS_JSON_FLAG } from "./describe.ts";

export const TOPIC_SET_COMMAND: CommandDefinition = {
  name: "set",
  summary: "change or remove retention",
  description: [
    "Changes the given settings, keeps the others, and prints the result as pico topic describe does. Records beyond a lowered limit " +
      "are trimmed, which cannot be undone.",
  ],
  operands: [STREAM_OPERAND],
  flags: [...retentionFlags("unchanged"), SETTINGS_JSON_FLAG],
  isClient: true,
  examples: [
    { line: "pico topic set /orders --retention 30d", description: "keep records for 30 days" },
    { line: "pico topic set /orders --retention none --retention-bytes 10GiB", description: "limit only the size" },
  ],
  async run(call) {
    const [name = ""] = call.operands;
    const changes = readRetentionFlags(call.values);
    if (Object.keys(changes).length === 0) {
      throw new PicoError("settings", "nothing to change; pass --retention or --retention-bytes", { flag: "--retention" });
    }
    await printSettings(call, await openStream(readClientSettings(call.values), name, null).updateSettings(changes));
    return 0;
  },
};
