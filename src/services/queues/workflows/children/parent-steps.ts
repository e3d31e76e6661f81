/**
 * Tells a cleanup where a parent's calls are, and whether a rerun has passed some of them on.
 *
 * A call that a rerun keeps belongs to the replacement from then on. Its children wait and end with the replacement instead of the old
 * job, although their `pico-parent` names the old job.
 */
import { formatRef, type JobOrigin, refPrefixOf } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import { parseStepStreamName } from "../../definitions/step-stream-names.ts";
import { wholeCallOf } from "../steps/call-format.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { ParentSteps } from "./cancel-calls.ts";

/** `name` is that of the stream with the parent's steps. */
export function parentStepsOf({ state, queue, queueId }: QueueContext, streams: StepStreams, name: string): ParentSteps {
  const steps = { queueId, reader: streams, name };
  const first = state.reruns.size === 0 ? undefined : parseStepStreamName(name)?.first;
  if (first === undefined) return steps;
  const predecessors = state.reruns.predecessorsOf(first).map((job) => formatRef(refPrefixOf(queue), job));
  const latest = streams.nameOf(state.reruns.latestOf(first));
  return { ...steps, predecessors, ...(latest !== name && streams.exists(latest) && { replacement: latest }) };
}

/** Whether the replacement of a rerun still waits for a call that it has kept. The kept records are its first. */
export async function hasOpenKeptCall({ state }: QueueContext, streams: StepStreams, replacement: JobOrigin): Promise<boolean> {
  const name = streams.nameOf(replacement);
  const keptCount = state.reruns.findByReplacement(replacement)?.keptCount ?? 0;
  if (keptCount === 0 || !streams.exists(name)) return false;
  const { calls } = await streams.summaryOf(name);
  const keptNames = new Set(calls.all.filter(({ offset }) => offset < keptCount).map((call) => wholeCallOf(call.name)));
  return calls.open.some((call) => keptNames.has(wholeCallOf(call.name)));
}
