/** `pico outbox status`: the relay, and the rows that wait or have failed. */
import { formatCount } from "../../lib/format-count.ts";
import { escapeControls } from "../../lib/plain-text.ts";
import type { FailedRows, OutboxStatus, WaitingRows } from "../../node/admin/schemas/outbox.ts";
import { AdminClient } from "../admin/client.ts";
import { ADMIN_FLAGS } from "../admin/flags.ts";
import { printReply } from "../admin/output.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { formatDuration } from "../framework/quantities.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { alignColumns } from "../output/table.ts";

const NOT_CONFIGURED = "no outbox is configured; start every node with --outbox URL and --outbox-allow PREFIX";

export const OUTBOX_STATUS_COMMAND: CommandDefinition = {
  name: "status",
  summary: "show the relay, and the rows that wait or have failed",
  description: [
    "Asks the admin API of any node. Prints which node relays, the waiting rows of each stream with the reason, and the failed rows " +
      'with their errors and the statement that sends them again. A count says "at least" if the table was too large to read whole.',
    "Exits with 1 if no outbox is configured, no node relays, or the relay has a problem. Failed rows do not change the exit code.",
  ],
  operands: [],
  flags: ADMIN_FLAGS,
  isClient: false,
  examples: [
    { line: "pico outbox status", description: "find out why a job has not arrived" },
    { line: "pico outbox status --json", description: "print the same for a script" },
  ],
  async run(call) {
    const reply = await (await AdminClient.of(call)).outbox();
    const { configured, problem, nodesWithoutOutbox } = reply.body;
    await printReply(call, reply, toLines);
    for (const nodeId of nodesWithoutOutbox) {
      call.self.errors.write(`pico: node ${nodeId} has no --outbox; give it to every node, because only the lease holder relays\n`);
    }
    const failure = problem ?? (configured ? null : NOT_CONFIGURED);
    if (failure === null) return 0;
    call.self.errors.write(`pico: ${toPlainLine(failure)}\n`);
    return 1;
  },
};

function toLines(status: OutboxStatus): readonly string[] {
  const { configured, database, schema, relayNodeId, waiting, failed } = status;
  if (!configured) return [];
  const relay = `relay=${relayStateOf(status)} node=${relayNodeId ?? "-"} database=${database ?? "-"}`;
  return [
    schema === null ? relay : `${relay} schema=${escapeControls(schema)}`,
    ...(waiting === null ? [] : ["", ...waitingLines(waiting)]),
    ...(failed === null ? [] : ["", ...failedLines(failed)]),
  ];
}

function relayStateOf({ relayNodeId, problem }: OutboxStatus): string {
  if (relayNodeId === null) return "stopped";
  return problem === null ? "running" : "failing";
}

function waitingLines({ count, complete, streams, streamCount }: WaitingRows): readonly string[] {
  const heading = `waiting: ${describeCount(count, complete)}`;
  if (streams.length === 0) return [heading];
  const rows = streams.map(({ stream, count, oldestAgeMs, reason }) => [
    escapeControls(stream),
    lowerBound(count, complete),
    formatAge(oldestAgeMs),
    escapeControls(reason ?? "-"),
  ]);
  return [heading, ...alignColumns([["STREAM", "ROWS", "OLDEST", "REASON"], ...rows]), ...omitted(streamCount - rows.length, "stream")];
}

function failedLines({ count, complete, errors, errorCount, retrySql }: FailedRows): readonly string[] {
  const heading = `failed: ${describeCount(count, complete)}`;
  if (errors.length === 0) return [heading];
  const rows = errors.map(({ stream, count, ids, error }) => [
    escapeControls(stream),
    lowerBound(count, complete),
    [...ids, ...(count > ids.length ? ["..."] : [])].join(),
    escapeControls(error),
  ]);
  return [
    heading,
    ...alignColumns([["STREAM", "ROWS", "IDS", "ERROR"], ...rows]),
    ...omitted(errorCount - rows.length, "error"),
    "",
    "Fix the cause, and send them again with this statement. For some of them, add AND id IN (...).",
    retrySql,
  ];
}

function describeCount(count: number, isComplete: boolean): string {
  if (isComplete) return formatCount(count, "row");
  return count === 0 ? "none among the oldest and newest rows" : `at least ${formatCount(count, "row")}`;
}

function lowerBound(count: number, isComplete: boolean): string {
  return isComplete ? String(count) : `${count}+`;
}

function omitted(count: number, noun: string): readonly string[] {
  return count === 0 ? [] : [`and ${formatCount(count, `more ${noun}`)}`];
}

function formatAge(ms: number): string {
  return formatDuration(ms < 1000 ? ms : ms - (ms % 1000));
}
