/** What the `pico queue` commands with the operands QUEUE and REF share. */
import type { PicoJob } from "../../client/queue/job.ts";
import { RETRY_FLAG, readRetryMs } from "../connection/client-flags.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall, CommandDefinition, OperandDefinition } from "../framework/command-definition.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";

export const JOB_OPERANDS: readonly OperandDefinition[] = [
  QUEUE_OPERAND,
  { name: "REF", help: "the job's reference, from pico queue jobs or pico queue send --ref" },
];

type UseJob = (job: PicoJob, call: CommandCall) => unknown;

/** Runs `use` with the job that the operands name, and resolves with the exit code 0. `retryMs` replaces the default of `--retry-sec`. */
export function withJob(call: CommandCall, use: UseJob, retryMs?: number): Promise<0> {
  const notice = new OutageNotice(call.self, readRetryMs(call.values, retryMs));
  return withQueue(call, async ({ queue }) => use(queue.job(call.operands[1] ?? ""), call), notice);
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
