/** `pico queue ls`. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { PicoClient } from "../../client/pico-client.ts";
import type { QueueStatus } from "../../client/queue/core/routes.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { formatCount } from "../../lib/format-count.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { LIST_PREFIX_OPERAND, parseListPrefix } from "../connection/list-prefix.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { formatRoughDuration } from "../framework/quantities.ts";
import { printLines } from "../output/stream-lines.ts";
import { TerminalTable } from "../output/terminal-table.ts";
import { openQueueClient } from "./open-queue.ts";

/** Counting a queue takes a request, and makes its node load it. A list of thousands must not do that to all of them. */
const COUNTED_QUEUES_MAX = 100;
const COUNTS_IN_FLIGHT_MAX = 8;
/** For all counts together, so that a node that is down does not hold up the list. */
const COUNTS_WAIT_MS = 5000;
const TITLES = ["NAME", "READY", "LEASED", "DELAYED", "DEAD", "OLDEST", "STATE"];

export const QUEUE_LS_COMMAND: CommandDefinition = {
  name: "ls",
  summary: "list the queues",
  description: [
    "Prints the name of each queue in the cluster, one per line and in byte order.",
    `On a terminal it prints a table, in which the first ${COUNTED_QUEUES_MAX} queues have the counts of pico queue describe.`,
  ],
  operands: [LIST_PREFIX_OPERAND],
  flags: [defineCallFlag("--json", null, "print one JSON object per line", null)],
  isClient: true,
  examples: [{ line: "pico queue ls", description: "list all queues" }],
  async run({ operands: [prefix], values, self }) {
    const selection = parseListPrefix(prefix);
    const isJson = values.isOn("--json");
    const client = openQueueClient(await readClientSettings(values, self));
    const names = client.listQueues(selection);
    if (self.isOutputTerminal && !isJson) await printTable(self, client, await Array.fromAsync(names));
    else for await (const name of names) await printLines(self, [isJson ? JSON.stringify({ name }) : name]);
    return 0;
  },
};

async function printTable(self: ProgramProcess, client: PicoClient, names: readonly string[]): Promise<void> {
  const statuses = await describeAll(self, client, names.slice(0, COUNTED_QUEUES_MAX));
  const columns = TITLES.map((title) => ({ title }));
  const table = new TerminalTable(self, columns);
  for (const [at, name] of names.entries()) await table.add([name, ...cellsOf(statuses[at] ?? null)]);
  await table.flush();

  const failedCount = statuses.filter((status) => status === null).length;
  if (failedCount > 0) printNote(self, `${formatCount(failedCount, "queue")} could not be counted; pico queue describe QUEUE says why`);
  if (names.length > COUNTED_QUEUES_MAX) {
    printNote(self, `only the first ${COUNTED_QUEUES_MAX} of ${names.length} queues are counted; for others, run pico queue ls PREFIX`);
  }
}

/** Returns null for a queue that fails or responds too late. */
async function describeAll(self: ProgramProcess, client: PicoClient, names: readonly string[]): Promise<(QueueStatus | null)[]> {
  const timeout = new AbortController();
  const { signal } = timeout;
  const timer = self.clock.schedule(COUNTS_WAIT_MS, () => timeout.abort());
  try {
    return await mapConcurrently(names, COUNTS_IN_FLIGHT_MAX, async (name) => {
      try {
        return await client.queue(name).describe({ signal });
      } catch (error) {
        if (signal.aborted || isStreamError(error)) return null;
        throw error;
      }
    });
  } finally {
    timer.cancel();
  }
}

function cellsOf(status: QueueStatus | null): string[] {
  if (status === null) return TITLES.slice(1).map(() => "-");
  const { ready, leased, delayed, dead, oldestAgeMs } = status;
  const oldest = oldestAgeMs === 0 ? "-" : formatRoughDuration(oldestAgeMs);
  return [...[ready, leased, delayed, dead].map(String), oldest, stateOf(status)];
}

function stateOf({ paused, stalled }: QueueStatus): string {
  if (stalled === null) return paused ? "paused" : "active";
  return paused ? "paused, stalled" : "stalled";
}
