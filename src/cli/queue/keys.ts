/** `pico queue pause-key`, `resume-key` and `keys`. */

import { PicoError } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { QueueKeys } from "../../wire/queue-keys.ts";
import { QUEUE_DELAY_MS_MAX, QUEUE_LISTED_KEYS_MAX } from "../../wire/queue-settings.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { escapeField } from "../output/escaped-bytes.ts";
import { printLines, timeOrDash } from "../output/stream-lines.ts";
import { TerminalTable } from "../output/terminal-table.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { readDuration } from "./setting-flags.ts";

const KEY_OPERAND = { name: "KEY", help: "the key of the jobs, such as a tenant" };
const COLUMNS = [{ title: "KEY" }, { title: "WAITING" }, { title: "RUNNING" }, { title: "PAUSED UNTIL" }];
const LIMIT_DEFAULT = 20;

const PAUSE_KEY_COMMAND: CommandDefinition = {
  name: "pause-key",
  summary: "stop delivering the jobs of one key for some time",
  description: [
    'Prints the end of the pause on stderr, as in "paused-until=2027-01-04T09:30:00.000Z". A longer pause stays. Running jobs finish, ' +
      "new ones can be sent, and other keys go on. The queue must be fair or ordered, or have a limit for each key.",
  ],
  operands: [QUEUE_OPERAND, KEY_OPERAND],
  flags: [defineCallFlag("--for", "DURATION", "the length of the pause, up to 30d; required", null)],
  isClient: true,
  examples: [{ line: "pico queue pause-key emails acme --for 10m", description: "start none of Acme's jobs for ten minutes" }],
  run(call) {
    const [, key = ""] = call.operands;
    const forMs = readDuration(call.values, "--for", 1, QUEUE_DELAY_MS_MAX);
    if (forMs === undefined) throw new PicoError("settings", "--for is required; pass a duration such as 10m", { flag: "--for" });
    return withQueue(call, async ({ queue }) => {
      const untilMs = await queue.pauseKey(key, forMs);
      await call.self.errors.write(`paused-until=${timeOrDash(untilMs)}\n`);
    });
  },
};

const RESUME_KEY_COMMAND: CommandDefinition = {
  name: "resume-key",
  summary: "deliver the jobs of a paused key again",
  description: ['Ends the pause, whether a handler or pico queue pause-key has started it. Prints "paused=false" on stderr.'],
  operands: [QUEUE_OPERAND, KEY_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico queue resume-key emails acme", description: "start Acme's jobs again" }],
  run: (call) =>
    withQueue(call, async ({ queue }) => {
      const [, key = ""] = call.operands;
      await queue.resumeKey(key);
      await call.self.errors.write("paused=false\n");
    }),
};

const KEYS_COMMAND: CommandDefinition = {
  name: "keys",
  summary: "list the keys with the largest backlogs, and the paused keys",
  description: [
    "Prints one line for each key, the largest backlog first, in four tab-separated columns: the key, its waiting jobs, its running " +
      'jobs, and the end of its pause or "-". The other paused keys follow, with "-" for their counts. On a terminal it prints a table.',
  ],
  operands: [QUEUE_OPERAND],
  flags: [
    defineCallFlag("--limit", "N", `the most backlogs, and the most paused keys, up to ${QUEUE_LISTED_KEYS_MAX}`, String(LIMIT_DEFAULT)),
    defineCallFlag("--json", null, "print everything as one JSON object", null),
  ],
  isClient: true,
  examples: [{ line: "pico queue keys emails", description: "show whose jobs are waiting" }],
  run(call) {
    const { self, values } = call;
    const limit = values.number("--limit", 1, QUEUE_LISTED_KEYS_MAX) ?? LIMIT_DEFAULT;
    return withQueue(call, async ({ queue }) => {
      const keys = await queue.keys({ limit });
      if (values.isOn("--json")) await printLines(self, [JSON.stringify(keys)]);
      else await printRows(self, rowsOf(keys));
      if (!keys.isComplete) printNote(self, "the queue has not counted all its jobs, so a key may have more than this shows");
      if (keys.backlogs.length === limit) printNote(self, `the list ends at --limit ${limit}, so more keys may have a backlog`);
      if (keys.pausedCount > keys.paused.length) {
        printNote(self, `only ${keys.paused.length} of ${formatCount(keys.pausedCount, "paused key")} are listed`);
      }
    });
  },
};

export const QUEUE_KEY_COMMANDS: readonly CommandDefinition[] = [PAUSE_KEY_COMMAND, RESUME_KEY_COMMAND, KEYS_COMMAND];

function rowsOf({ backlogs, paused }: QueueKeys): string[][] {
  const listed = new Set(backlogs.map(({ key }) => key));
  const others = paused.filter(({ key }) => !listed.has(key));
  return [
    ...backlogs.map(({ key, waiting, running, pausedUntilMs }) => [key, String(waiting), String(running), timeOrDash(pausedUntilMs)]),
    ...others.map(({ key, untilMs }) => [key, "-", "-", timeOrDash(untilMs)]),
  ];
}

async function printRows(self: ProgramProcess, rows: readonly (readonly string[])[]): Promise<void> {
  if (!self.isOutputTerminal) {
    const lines = rows.map((row) => row.map((cell) => escapeField(cell)).join("\t"));
    return printLines(self, lines);
  }
  if (rows.length === 0) return printNote(self, "no key has waiting jobs, and none is paused");
  const table = new TerminalTable(self, COLUMNS);
  for (const row of rows) await table.add(row);
  await table.flush();
}
