/** `pico group delete`: removes a consumer group with its offsets. */
import type { CommandDefinition } from "../framework/command-definition.ts";
import { GROUP_OPERAND, openGroupOperand } from "./group-operand.ts";

export const GROUP_DELETE_COMMAND: CommandDefinition = {
  name: "delete",
  summary: "delete a group and its offsets",
  description: [
    'Prints "deleted=true" on stderr, or "deleted=false" if the group did not exist; both count as success. Fails while the group ' +
      "has members. The records stay.",
  ],
  operands: [GROUP_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico group delete billing", description: "delete the group" }],
  async run(call) {
    call.self.errors.write(`deleted=${await (await openGroupOperand(call)).delete()}\n`);
    return 0;
  },
};
