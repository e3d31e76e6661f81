/** `pico delete`: removes a stream with its records. */
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";

export const DELETE_COMMAND: CommandDefinition = {
  name: "delete",
  summary: "delete a stream or topic and its records",
  description: [
    'Prints "deleted=true" on stderr, or "deleted=false" if the stream did not exist; both count as success. Does not ask for ' +
      "confirmation, and cannot be undone.",
  ],
  operands: [STREAM_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico delete /logs/app", description: "delete the stream" }],
  async run({ operands: [name = ""], values, self }) {
    self.errors.write(`deleted=${await openStream(await readClientSettings(values, self), name, null).delete()}\n`);
    return 0;
  },
};
