/** What the `pico queue` commands share that act on the job of a reference, or on those that filters find. */
import type { JobStatus, PicoJob } from "../../client/queue/job.ts";
import { RETRY_FLAG, readRetryMs } from "../connection/client-flags.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall, CommandDefinition, OperandDefinition } from "../framework/command-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { MatchChanger, type Selection } from "./filters/change-matches.ts";
import { type OpenQueue, QUEUE_OPERAND, withQueue } from "./open-queue.ts";

export const REF_OPERAND: OperandDefinition = { name: "REF", help: "the job's reference, from pico queue jobs or pico queue send --ref" };
export const JOB_OPERANDS: readonly OperandDefinition[] = [QUEUE_OPERAND, REF_OPERAND];

type UseJob = (job: PicoJob, call: CommandCall, open: OpenQueue) => unknown;

/** Runs `use` with the job that the operands name, and resolves with the exit code 0. `retryMs` replaces the default of `--retry-sec`. */
export function withJob(call: CommandCall, use: UseJob, retryMs?: number): Promise<0> {
  const notice = new OutageNotice(call.self, readRetryMs(call.values, retryMs));
  return withQueue(call, async (open) => use(open.queue.job(call.operands[1] ?? ""), call, open), notice);
}

export function forOneJob(name: string, summary: string, text: string, use: UseJob, retryMs?: number): CommandDefinition {
  return {
    name,
    summary,
    description: [text],
    operands: JOB_OPERANDS,
    flags: [RETRY_FLAG],
    isClient: true,
    examples: [{ line: `pico queue ${name} emails "$ref"`, description: summary }],
    run: (call) => withJob(call, use, retryMs),
  };
}

export function noteOpenCall({ self }: CommandCall, job: JobStatus | null): void {
  if (job?.call === undefined) return;
  const remedy = "to find them, use pico queue steps --children";
  printNote(self, `the call ${JSON.stringify(job.call)} stays open until its children have finished or are cancelled; ${remedy}`);
}

/** Cancels or redrives the jobs that filters find. Resolves with the exit code. */
export async function changeMatches(call: CommandCall, selection: Selection): Promise<number> {
  let exitCode = 0;
  const change = async ({ queue }: OpenQueue): Promise<void> => {
    exitCode = await new MatchChanger(call.self, queue, selection).run();
  };
  await withQueue(call, change, new OutageNotice(call.self, readRetryMs(call.values)));
  return exitCode;
}
