/** The jobs in the stream of a queue's setting `finishedJobs`, or else its kept jobs. */
import type { JsonObject } from "../../lib/encoding/json-value.ts";
import type { FinishedOutcome } from "../../wire/jobs.ts";
import { toUnixMs } from "../core/arguments/numbers.ts";
import { withQuery } from "../core/stream/stream-path.ts";
import { readInteger, readOptionalInteger } from "../core/values.ts";
import { readJsonRecord } from "../pico/records.ts";
import { QueueRecord } from "./core/message.ts";
import type { JobListOptions } from "./job-lists.ts";

/** The options of `PicoQueue.finishedJobs`. */
export interface FinishedJobOptions extends JobListOptions {
  /** Only jobs that have ended from this time on. A number is in milliseconds since 1970. Without it, all are searched. */
  readonly since?: Date | number;
}

/** One ending of a job, from `PicoQueue.finishedJobs`. A job that died and was redriven has several. */
export interface FinishedJob<Value = unknown> {
  /** The job's reference. */
  readonly ref: string;
  /** The reference that `send` returned. It differs from `ref` if a redrive has moved the job. */
  readonly firstRef: string;
  /** The `id` that it was sent with, or null if it had none. */
  readonly id: string | null;
  /** How it ended. */
  readonly outcome: FinishedOutcome;
  /** The attempts since the send or the last redrive. */
  readonly attempts: number;
  /** When it was first delivered, in milliseconds since 1970. Null if it never was. */
  readonly startedAtMs: number | null;
  /** When it ended, in milliseconds since 1970. */
  readonly endedAtMs: number;
  /** Its last error, or null if it had none. A job can succeed after an error. */
  readonly error: string | null;
  /** The step or call from which that error came. */
  readonly failedStep?: string;
  /** The reference of the earlier job, if this one is a duplicate. */
  readonly duplicateOf?: string;
  /** The reference of the job that has taken this one as a message, if the outcome is `taken`. */
  readonly takenBy?: string;
  /** The `firstRef` of the job that has called this one. */
  readonly parent?: string;
  /** From -100 to 100, and 0 if the job had none. */
  readonly priority: number;
  /** What the handler returned. Absent unless the job was sent with `output`, and the result could be kept. */
  readonly result?: unknown;
  /** Its body, key and headers. Null if the body was a payload, or could not be kept. */
  readonly message: Omit<QueueRecord<Value>, "firstRef" | "priority"> | null;
}

/** Returns the route of the search, without its filters. Throws `bad_request`. */
export function finishedJobsRoute({ since }: FinishedJobOptions): string {
  return withQuery("/finished", { since: since === undefined ? undefined : toUnixMs("since", since) });
}

export function readFinishedJob<Value>(item: JsonObject): FinishedJob<Value> {
  const sent = item as unknown as FinishedJob;
  const { ref, firstRef = ref, id = null, outcome, attempts, error = null, failedStep, duplicateOf, parent, priority = 0 } = sent;
  const hasBody = item.bodyOmitted !== true && outcome !== "lost";
  return {
    ref,
    firstRef,
    id,
    outcome,
    attempts,
    startedAtMs: readOptionalInteger(item, "startedAt"),
    endedAtMs: readInteger(item, "endedAt"),
    error,
    ...(failedStep !== undefined && { failedStep }),
    ...(duplicateOf !== undefined && { duplicateOf }),
    ...(sent.takenBy !== undefined && { takenBy: sent.takenBy }),
    ...(parent !== undefined && { parent }),
    priority,
    ...("result" in item && { result: item.result }),
    message: hasBody ? Object.assign(new QueueRecord<Value>(readJsonRecord(item), null), { ref }) : null,
  };
}
