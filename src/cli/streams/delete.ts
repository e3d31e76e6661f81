/** `pico delete`: removes a stream with its records. */
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic } from "../connection/open-stream.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeUnfinishedExport, probeExport } from "./unfinished-export.ts";

export const DELETE_COMMAND: CommandDetails = {
  description: [
    'Prints "deleted=true" on stderr, or "deleted=false" if the stream did not exist; both count as success. Does not ask for ' +
      "confirmation, and cannot be undone.",
    "If the stream has files or a table, its last records are exported. A note on stderr says if that export is failing.",
  ],
  operands: [STREAM_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico delete /logs/app", description: "delete the stream" }],
  async run({ operands: [name = ""], values, self }) {
    const settings = await readClientSettings(values, self);
    const topic = openTopic(settings, name);
    const status = await probeExport(topic, self.clock);
    const isDeleted = await openStream(settings, name, null).delete();
    const notes = isDeleted && status !== undefined ? describeUnfinishedExport(topic.name, status) : [];
    for (const note of notes) self.errors.write(`pico: ${toPlainLine(note)}\n`);
    self.errors.write(`deleted=${isDeleted}\n`);
    return 0;
  },
};
