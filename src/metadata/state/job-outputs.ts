/**
 * Decides whether a stream is the output of a job. An output hides its worker's errors from some readers, is left out of lists, and is
 * deleted with its queue's source. None of that may happen to an ordinary stream, whatever its name is. Three stored facts decide:
 *
 * - The option `isOrdinary`, which a stream gets if a client creates it under a name that only resembles an output's. The ordinary streams
 *   have the mark because they are few, and because the outputs of 0.11.0 and earlier have none.
 * - The queue's own stream, which has the queue's id and names its source.
 * - The stream's settings, which still tell an output after its queue has been deleted.
 */
import { type OutputName, parseOutputName } from "../../domain/job-output-name.ts";
import { OUTPUT_TTL_MS_MIN } from "../../domain/limits.ts";
import { queueStreamType } from "../../domain/queue-stream-type.ts";
import type { OptionsChange } from "../commands/stream-options.ts";
import { isHiddenStream, type StreamEntry } from "./entries.ts";
import type { View } from "./view.ts";

/** September 2001. A smaller number at the end of a name is no job's timestamp, but for example the day of a date. */
const JOB_TIMESTAMP_MS_MIN = 1e12;

/** What both a stream's entry and a page of its records have. */
type StoredStream = Pick<StreamEntry, "name" | "settings" | "fork"> & { readonly isRetyped?: true | undefined };

export function isJobOutput(view: View, stream: StoredStream): boolean {
  const output = parseUnlessOrdinary(stream);
  if (output === null) return false;
  // A client may have created the stream, with any settings, before the queue had an event to append to it.
  if (!hasOutputSettings(stream)) return isReserved(view, output);
  return hasJobTimestamp(output) || queueExists(view, output);
}

/** Like `isJobOutput`, but also true for an output that has no stream of its own. */
export function namesJobOutput(view: View, name: string): boolean {
  const output = parseOutputName(name);
  if (output === null) return false;
  const stream = view.streamByName(name);
  return stream === null ? isReserved(view, output) : isJobOutput(view, stream);
}

/** The part of `isJobOutput` that never changes for a stream, which a running count needs. It misses the outputs that clients created. */
export function isOutputCreatedByQueue(stream: StoredStream): boolean {
  const output = parseUnlessOrdinary(stream);
  return output !== null && hasOutputSettings(stream) && hasJobTimestamp(output);
}

/** Returns the queue's id and the job's origin, or null unless an existing queue would give this name to an output. */
export function findOutputOfQueue(view: View, name: string): OutputName | null {
  const output = parseOutputName(name);
  return output !== null && queueExists(view, output) ? output : null;
}

/** Returns the option that a client's new stream needs so that it is never taken for an output, or undefined if it needs none. */
export function ordinaryStreamOption(view: View, name: string): OptionsChange | undefined {
  const output = parseOutputName(name);
  return output === null || isReserved(view, output) ? undefined : { isOrdinary: true };
}

function parseUnlessOrdinary({ name, settings }: StoredStream): OutputName | null {
  const output = parseOutputName(name);
  return output === null || settings.options?.isOrdinary === true ? null : output;
}

/** Whether a queue may append the events of a job under this name. */
function isReserved(view: View, output: OutputName): boolean {
  return hasJobTimestamp(output) && queueExists(view, output);
}

function hasJobTimestamp({ origin }: OutputName): boolean {
  return origin.timestampMs >= JOB_TIMESTAMP_MS_MIN;
}

function queueExists(view: View, { queueId, source }: OutputName): boolean {
  const queue = view.streamById(queueId);
  return queue !== null && !queue.isDeleted && isHiddenStream(queue) && queue.settings.contentType === queueStreamType(source);
}

/** A queue creates each output as JSON with a TTL. Only the content type can be changed afterwards. */
function hasOutputSettings({ settings, fork, isRetyped }: StoredStream): boolean {
  const isJson = settings.contentType === "application/json" || isRetyped === true;
  return isJson && fork === null && (settings.ttlSeconds ?? 0) >= OUTPUT_TTL_MS_MIN / 1000;
}
