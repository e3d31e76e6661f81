/** `pico queue create`, `set`, `pause` and `resume`. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { PicoQueue } from "../../client/queue/queue.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import type { QueueSettingsInput } from "../../wire/queue-settings.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printLines } from "../output/stream-lines.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { describeQueueSettings, queueSettingFlags, readQueueSettings } from "./setting-flags.ts";

export const QUEUE_CREATE_COMMAND: CommandDefinition = {
  name: "create",
  summary: "create a queue, and its source if needed",
  description: [
    'Prints "created=true" on stderr, or "created=false" if the queue exists with the settings given; both count as success. It fails ' +
      "if one of them differs, unless --update is given.",
  ],
  operands: [QUEUE_OPERAND],
  flags: [...queueSettingFlags("create"), defineCallFlag("--update", null, "change the settings given, if the queue exists", null)],
  isClient: true,
  examples: [
    { line: "pico queue create emails", description: "create a queue with its own stream, /emails" },
    {
      line: "pico queue create invoices --source /orders --ordered",
      description: "take jobs from an existing topic, one job per key at a time",
    },
  ],
  run(call) {
    const method = call.values.isGiven("--update") ? "ensure" : "create";
    const settings = readQueueSettings(call.values);
    return withQueue(call, async ({ queue }) => {
      const { isNew } = await warnOfLeftLetters(call, queue, settings, () => queue[method](settings));
      await call.self.errors.write(`created=${isNew}\n`);
    });
  },
};

export const QUEUE_SET_COMMAND: CommandDefinition = {
  name: "set",
  summary: "change a queue's settings",
  description: ["Changes the settings given, keeps the others, and prints them all."],
  operands: [QUEUE_OPERAND],
  flags: queueSettingFlags("set"),
  isClient: true,
  examples: [{ line: "pico queue set emails --attempts-max 20 --backoff 5s", description: "retry more often, and more slowly" }],
  run(call) {
    const changes = readQueueSettings(call.values);
    if (Object.keys(changes).length === 0) throw new PicoError("settings", "no setting is given; see pico queue set --help");
    return withQueue(call, async ({ queue }) => {
      const settings = await warnOfLeftLetters(call, queue, changes, () => queue.updateSettings(changes));
      await printLines(call.self, [describeQueueSettings(settings)]);
    });
  },
};

/** Runs `apply`, and warns if that takes the queue away from a stream in which it has dead letters. */
async function warnOfLeftLetters<Result extends { readonly deadLetters: string }>(
  { self }: CommandCall,
  queue: PicoQueue,
  changes: QueueSettingsInput,
  apply: () => Promise<Result>,
): Promise<Result> {
  if (changes.deadLetters === undefined) return apply();
  const before = await queue.describe().catch((error: unknown) => {
    // The queue may not exist yet. Any other failure that matters is reported by the change itself.
    if (isStreamError(error)) return null;
    throw error;
  });
  const after = await apply();
  if (before === null || before.dead === 0 || before.deadLetters === after.deadLetters) return after;
  const command = `pico queue set ${shellQuote(queue.name)} --dead-letters ${shellQuote(before.deadLetters)}`;
  const remedy = `to redrive or purge them, first run ${command}`;
  await self.errors.write(`pico: the dead letters that are already stored stay in ${before.deadLetters}; ${remedy}\n`);
  return after;
}

export const QUEUE_PAUSE_COMMANDS: readonly CommandDefinition[] = [
  { name: "pause", summary: "stop delivering jobs", paused: true },
  { name: "resume", summary: "deliver jobs again after a pause", paused: false },
].map(({ name, summary, paused }) => ({
  name,
  summary,
  description: [
    `While a queue is paused, no worker gets a job. Running jobs finish, and new ones can be sent. For one key, use pico queue ${name}-key.`,
  ],
  operands: [QUEUE_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: `pico queue ${name} emails`, description: summary }],
  run: (call) =>
    withQueue(call, async ({ queue }) => call.self.errors.write(`paused=${(await queue.updateSettings({ paused })).paused}\n`)),
}));
