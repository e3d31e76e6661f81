/** What a queue can tell about its jobs' streams from its state and the view alone, and so also while it is being loaded. */
import type { View } from "../../../metadata/state/view.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { listOutputs, parseOutputName } from "../output-streams.ts";
import type { QueueState } from "../state/state.ts";
import { packStreamPrefix } from "./pack-format.ts";

/** Whether the queue may have outputs that the view does not list. It creates a stream of packs before the first of those. */
export function mayHaveHiddenOutputs(view: View, queueId: number): boolean {
  return view.listStreams(packStreamPrefix(queueId), null, 1).length > 0;
}

/** For the output of a job that has ended, false proves nothing. */
export function hasJobStream(view: View, state: QueueState, name: string): boolean {
  return (state.inlineStreams.find(name)?.texts.length ?? 0) > 0 || view.streamByName(name)?.isDeleted === false;
}

/** Lists the names with this prefix for which `hasJobStream` is true. */
export function listJobStreams(view: View, state: QueueState, prefix: string, after: string | null, limit: number): string[] {
  const names = new Set(view.listStreams(prefix, after, limit).map(({ name }) => name));
  for (const { name, texts } of state.inlineStreams.all()) {
    if (texts.length > 0 && name.startsWith(prefix) && name > (after ?? "")) names.add(name);
  }
  return [...names].sort().slice(0, limit);
}

/** See `StreamLookups.jobsWithOutput`. */
export function listJobsWithOutput(view: View, state: QueueState, queueId: number): JobOrigin[] {
  const origins = listOutputs(view, state.config.settings.source, queueId).map(({ origin }) => origin);
  for (const { name, texts } of state.inlineStreams.all()) {
    const output = texts.length > 0 && view.streamByName(name) === null ? parseOutputName(name) : null;
    if (output !== null) origins.push(output.origin);
  }
  return origins;
}
