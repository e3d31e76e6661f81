/** `pico queue describe`. */

import type { QueueStatus, ReaderName } from "../../client/queue/core/routes.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { formatDuration } from "../framework/quantities.ts";
import { printLines } from "../output/stream-lines.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { describeQueueSettings } from "./setting-flags.ts";

const NAMED_KEYS_MAX = 3;
const MORE_ROOM = "give the node more memory, or shorten the queue's window for duplicates";

export const QUEUE_DESCRIBE_COMMAND: CommandDefinition = {
  name: "describe",
  summary: "print the number of jobs in each state, and the settings",
  description: [
    'Prints a line such as "name=emails ready=40 leased=8 delayed=2 dead=0 oldest=1m5s", and a line of settings. Ready messages wait ' +
      "for a worker, leased ones are with a worker, and delayed ones wait for their delay or backoff. The oldest is the time since the " +
      "oldest unfinished job became due.",
    "For a fair queue, the first line ends in out-of-view, the number of ready jobs whose priorities and keys do not count yet.",
    'Once a job has succeeded or an attempt has failed, a third line has the totals, as in "succeeded=950 failed=12". ' +
      'If jobs have taken others as messages, it ends in their number, as in "taken=40".',
    "If keys are paused, a note on stderr names the first few. pico queue keys lists them.",
    "If the queue has kept finished jobs, a note on stderr says how far back they reach.",
  ],
  operands: [QUEUE_OPERAND],
  flags: [defineCallFlag("--json", null, "print everything as one JSON object", null)],
  isClient: true,
  examples: [
    { line: "pico queue describe emails", description: "show how much is waiting" },
    { line: "pico queue describe emails --json | jq .dead", description: "print the number of dead letters" },
  ],
  run: (call) =>
    withQueue(call, async ({ queue }) => {
      const status = await queue.describe();
      const { ready, blocked, leased, delayed, dead, oldestAgeMs, lost, stalled, succeeded = 0, failed = 0, taken = 0 } = status;
      const oldest = formatDuration(oldestAgeMs - (oldestAgeMs % 1000));
      const counts = `name=${queue.name} ready=${ready} leased=${leased} delayed=${delayed} dead=${dead} oldest=${oldest}`;
      const { outOfView } = status;
      const lines = [outOfView === undefined ? counts : `${counts} out-of-view=${outOfView}`, describeQueueSettings(status)];
      if (succeeded + failed + taken > 0) lines.push(`succeeded=${succeeded} failed=${failed}${taken > 0 ? ` taken=${taken}` : ""}`);
      await printLines(call.self, call.values.isOn("--json") ? [JSON.stringify(status)] : lines);
      if (blocked > 0) printNote(call.self, `blocked by ${describeBlockers(status)}: ${blocked} of the ${ready} ready`);
      if (status.childrenOfDeadParents) {
        const waiting = `waiting for a dead parent: ${status.childrenOfDeadParents} of the ${ready} ready`;
        printNote(call.self, `${waiting}; redrive, rerun or discard the parents`);
      }
      if (status.pausedKeyCount) printNote(call.self, describePausedKeys(status));
      if (status.keptSinceMs !== undefined) {
        printNote(call.self, `the kept jobs reach back to ${new Date(status.keptSinceMs).toISOString()}`);
      }
      if (status.estimated === true) printNote(call.self, "the counts are estimates, because the node is short of memory");
      if (stalled !== null) printNote(call.self, `the queue is stalled: ${stalled}`);
      const { deduplicationMs = 0, deduplicationKeptMs = deduplicationMs, forgottenIds = 0 } = status;
      if (deduplicationKeptMs < deduplicationMs) {
        const kept = `${formatDuration(deduplicationKeptMs - (deduplicationKeptMs % 1000))} instead of ${formatDuration(deduplicationMs)}`;
        printNote(call.self, `ids are remembered for only ${kept}; ${MORE_ROOM}`);
      } else if (forgottenIds > 0) printNote(call.self, `${forgottenIds} ids or unique names were forgotten early; ${MORE_ROOM}`);
      if (status.held) {
        const { bytes, seq, segment, reason } = status.held;
        const position = segment === null ? seq : `${seq} of partition ${segment}`;
        printNote(call.self, `${formatBytes(bytes)} of finished messages are still stored behind the unfinished one at seq ${position}`);
        if (reason !== undefined) printNote(call.self, reason);
      }
      if (status.slowestReader) printNote(call.self, describeSlowestReader(status.slowestReader));
      if (lost > 0)
        printNote(
          call.self,
          `a trim, retention, a delete or a loss of data removed ${formatCount(lost, "unfinished message")} from the source`,
        );
    }),
};

/** Names what the blocked jobs of this queue can be waiting for. */
function describeBlockers({ ordered, keyConcurrencyMax, keyRateMax, pausedKeyCount }: QueueStatus): string {
  const blockers: string[] = [];
  const hasOtherBlockers = Boolean(keyRateMax || pausedKeyCount);
  if (ordered || keyConcurrencyMax || !hasOtherBlockers) blockers.push("an earlier message of the same key");
  if (keyRateMax) blockers.push("the rate of their key");
  if (pausedKeyCount) blockers.push("a pause of their key");
  return blockers.join(", or by ");
}

/** A token that may not view jobs gets only the number of the keys. */
function describePausedKeys({ pausedKeyCount = 0, pausedKeys = [] }: QueueStatus): string {
  const count = formatCount(pausedKeyCount, "paused key");
  const named = pausedKeys
    .slice(0, NAMED_KEYS_MAX)
    .map(({ key, untilMs }) => `${quoteInput(key)} until ${new Date(untilMs).toISOString()}`);
  if (named.length === 0) return count;
  const rest = pausedKeyCount > named.length ? ", and others; see pico queue keys" : "";
  return `${count}: ${named.join(", ")}${rest}`;
}

export function formatReader({ kind, name, root }: ReaderName): string {
  return name === null ? `a ${kind}` : `${kind} ${JSON.stringify(name)}${root ? ` under ${root}` : ""}`;
}

function describeSlowestReader(slowest: NonNullable<QueueStatus["slowestReader"]>): string {
  const { kind, stream, messages, bytes, idleMs, unreachable } = slowest;
  const kept = `${stream} keeps ${formatCount(messages, "finished message")} (${formatBytes(bytes)}) for ${formatReader(slowest)}`;
  if (unreachable) return `${kept}, which cannot be asked how far it has read; start its node`;
  const state = idleMs < 60_000 ? "is behind" : `has made no progress for ${formatDuration(idleMs - (idleMs % 60_000))}`;
  return `${kept}, which ${state}; let it catch up, or run pico ${kind} delete if it is no longer used`;
}
