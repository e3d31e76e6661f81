/**
 * What any node can tell about queues from its view of the cluster's metadata, without loading a queue. Each queue has a hidden stream, and
 * two parts of a stream's metadata are used:
 * - The content type of a queue's hidden stream names the queue's source. So a token can be checked, and the queues that share a source can
 *   be found.
 * - Options say whether a queue must run without a request, and which queues append dead letters or finished jobs to which
 *   streams.
 */

import { queueStreamType, sourceOfQueueStreamType } from "../../../domain/queue-stream-type.ts";
import { streamsAffectedBy } from "../../../metadata/apply/erased-streams.ts";
import { isThinnable } from "../../../metadata/apply/thinning.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { View } from "../../../metadata/state/view.ts";
import { queueStreamName } from "./queue-service.ts";

const SENDER_OPTION_PREFIX = "deadLettersOf:";

export function sourceOfQueue({ settings }: StreamEntry): string {
  return sourceOfQueueStreamType(settings.contentType);
}

/**
 * The option that makes nodes load a queue without a request (`core/must-run-flag.ts`). Its stored name mentions schedules, but any work
 * that needs no request sets it.
 */
export const MUST_RUN_OPTION = "hasSchedules";

/** Whether the queue of this hidden stream has work that no request starts, such as schedules. Nodes load such a queue by themselves. */
export function mustRun(entry: StreamEntry | null): boolean {
  return entry?.settings.options?.[MUST_RUN_OPTION] === true;
}

/** A stream has an option of this name for each queue that has appended dead letters to it. */
export function senderOptionOf(queueId: number): string {
  return `${SENDER_OPTION_PREFIX}${queueId}`;
}

/** Returns the ids of the queues that have appended dead letters to the stream. Some of them may have been deleted since. */
export function deadLetterSenders({ settings }: StreamEntry): number[] {
  const names = Object.keys(settings.options ?? {}).filter((name) => name.startsWith(SENDER_OPTION_PREFIX));
  return names.map((name) => Number(name.slice(SENDER_OPTION_PREFIX.length)));
}

/** An option of a queue's hidden stream: the id of the stream to which the queue has last appended dead letters. */
export const DEAD_STREAM_OPTION = "deadLetterStream";

/**
 * Whether the queue's option `deadLetterStream` names this stream. That tells why a stream of dead letters is missing after a restore. The
 * option is set only after the stream has been created, so metadata that has the option also had the stream. If the stream is missing from
 * it, someone has deleted it. Without the option, the backup may simply be older than the stream.
 */
export function isRecordedDeadLetterStream(view: View, queueId: number, streamId: number): boolean {
  return view.streamById(queueId)?.settings.options?.[DEAD_STREAM_OPTION] === streamId;
}

/** Returns the name of the stream or topic to which the queue of this hidden stream has last appended dead letters, if it still exists. */
export function recordedDeadLettersOf(view: View, { settings }: StreamEntry): string | null {
  const streamId = settings.options?.[DEAD_STREAM_OPTION];
  const entry = typeof streamId === "number" ? liveEntry(view, streamId) : null;
  return entry === null ? null : scopeNameOf(view, entry);
}

/** An option of a queue's hidden stream: the value of its setting `finishedJobs` (`finished/target-option.ts`). */
export const FINISHED_JOBS_OPTION = "finishedJobs";

export function recordedFinishedJobsOf({ settings }: StreamEntry): string | null {
  const name = settings.options?.[FINISHED_JOBS_OPTION];
  return typeof name === "string" ? name : null;
}

/** Returns the hidden streams of the queues that append their finished jobs to the stream or topic. */
export function finishedJobSenders(view: View, name: string): StreamEntry[] {
  return view.listStreams(queueStreamName(""), null, Number.POSITIVE_INFINITY).filter((queue) => recordedFinishedJobsOf(queue) === name);
}

/** Returns the hidden streams of the queues that have this source. */
export function queuesOf(view: View, source: string): readonly StreamEntry[] {
  return view.hiddenStreamsOfType(queueStreamType(source));
}

/** Returns the hidden streams of the queues whose sources can lose records in this erasure, which includes forks. */
export function queuesAffectedBy(view: View, scopeId: number, erasure: Pick<Erasure, "sources">): StreamEntry[] {
  const sources = new Set(streamsAffectedBy(view, scopeId, erasure).map((entry) => scopeNameOf(view, entry)));
  return [...sources].flatMap((source) => queuesOf(view, source));
}

/** Returns the hidden streams of the queues whose dead letters can lose their records in this erasure. */
export function sendersAffectedBy(view: View, scopeId: number, erasure: Pick<Erasure, "sources">): StreamEntry[] {
  const senderIds = new Set(streamsAffectedBy(view, scopeId, erasure).flatMap(deadLetterSenders));
  return [...senderIds].flatMap((senderId) => liveEntry(view, senderId) ?? []);
}

/** Returns the stream's name, or that of its topic if it is a segment. */
export function scopeNameOf(view: View, { name, segment }: StreamEntry): string {
  return segment === undefined ? name : (view.topics.byId(segment.topicId)?.name ?? name);
}

export function canThin(view: View, source: StreamEntry): boolean {
  return whyNotThinnable(view, source) === null;
}

/**
 * Returns why the source cannot be thinned, or null if it can. Thinning removes the records of settled jobs from the middle of a source,
 * where a trim cannot reach them.
 */
export function whyNotThinnable(view: View, source: StreamEntry): string | null {
  if (source.forkCount > 0) return "the source is not thinned until its forks are deleted";
  if (!isThinnable(source)) return "the source is never thinned, because it is a fork, or is or was compacted";
  // A queue counts its dead letters by their offsets, so no gap may appear among them without its knowledge.
  const receivesLetters = deadLetterSenders(source).some((queueId) => liveEntry(view, queueId) !== null);
  return receivesLetters ? "the source is not thinned while it receives dead letters" : null;
}

/** Whether the thinning that this hidden stream's queue has requested for its source is unfinished, so that the queue must ask again. */
export function awaitsThinning(entry: StreamEntry | null): boolean {
  return entry?.settings.options?.awaitsThinning === true;
}
