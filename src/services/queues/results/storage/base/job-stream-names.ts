/**
 * Converts between a job and the stream name of its output or its steps. A `JobStreamKey` is the job's origin (where it was sent) together
 * with which of the two is meant.
 */

import { parseOutputName } from "../../../../../domain/job-output-name.ts";
import type { JobOrigin } from "../../../../../wire/jobs.ts";
import { outputName } from "../../../definitions/output-streams.ts";
import { parseStepStreamName, stepStreamName } from "../../../definitions/step-stream-names.ts";
import type { JobStreamKey } from "../../../state/job-streams/parked-index.ts";
import type { QueueState } from "../../../state/state.ts";

type Queue = { readonly state: QueueState; readonly queueId: number };

/** Whether the name is that of an output rather than of steps. Steps are in hidden streams, whose names have no leading slash. */
export function isOutput(name: string): boolean {
  return name.startsWith("/");
}

/** Returns the job and the kind of stream that the name stands for, or null if it names neither an output nor steps. */
export function keyOfName(name: string): JobStreamKey | null {
  const kind = isOutput(name) ? "output" : "steps";
  const origin = kind === "output" ? parseOutputName(name)?.origin : parseStepStreamName(name)?.first;
  return origin === undefined ? null : { kind, origin };
}

export function outputNameOf({ state, queueId }: Queue, origin: JobOrigin): string {
  return outputName(state.config.settings.source, queueId, origin);
}

export function nameOfKey(queue: Queue, { kind, origin }: JobStreamKey): string {
  return kind === "output" ? outputNameOf(queue, origin) : stepStreamName(queue.queueId, origin);
}
