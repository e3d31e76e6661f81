/** `pico queue purge` and `pico queue delete`. */
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";

export const QUEUE_PURGE_COMMAND: CommandDefinition = {
  name: "purge",
  summary: "discard all messages, or all dead letters",
  description: ['Permanently discards the ready, leased and delayed messages. Prints their number on stderr, as in "purged=40".'],
  operands: [QUEUE_OPERAND],
  flags: [defineCallFlag("--dead", null, "discard the dead letters instead", null)],
  isClient: true,
  examples: [{ line: "pico queue purge emails --dead", description: "give up on the dead letters" }],
  run: (call) =>
    withQueue(call, async ({ queue }) => call.self.errors.write(`purged=${await queue.purge({ dead: call.values.isOn("--dead") })}\n`)),
};

export const QUEUE_DELETE_COMMAND: CommandDefinition = {
  name: "delete",
  summary: "delete a queue",
  description: [
    'Prints "deleted=true" on stderr, or "deleted=false" if the queue did not exist; both count as success. If the queue created its ' +
      "source and trims it, and no other queue reads it, the source and its dead letters are deleted too.",
  ],
  operands: [QUEUE_OPERAND],
  flags: [defineCallFlag("--keep-source", null, "keep the source and the dead letters", null)],
  isClient: true,
  examples: [{ line: "pico queue delete emails", description: "delete the queue and its messages" }],
  run: (call) =>
    withQueue(call, async ({ queue }) =>
      call.self.errors.write(`deleted=${await queue.delete({ keepSource: call.values.isOn("--keep-source") })}\n`),
    ),
};
