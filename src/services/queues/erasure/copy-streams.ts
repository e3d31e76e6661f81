/** Finds the streams to which queues copy the jobs of an erasure, and the queues that read those, through any number of queues. */
import { streamsAffectedBy, withForks } from "../../../metadata/apply/erased-streams.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { QueueContext } from "../core/context.ts";
import { tagsOf } from "../definitions/copied-sources.ts";
import { deadLetterSenders, queuesOf, scopeNameOf, sourceOfQueue } from "../definitions/directory.ts";
import { deletedQueueIdsOf, streamsOfDeletedQueues } from "./deleted-queues.ts";

/** These have no response if the queue has been deleted. */
export interface CopyStreamCalls {
  readonly letterStreams: OwnerCall<[], string[]>;
  readonly finishedStreams: OwnerCall<[], string[]>;
}

/** The streams and topics are given by their names. Some may not exist yet. */
export interface CopyStreams {
  /** Those that lose records in the erasure itself, and those below. */
  readonly sources: readonly string[];
  /** The hidden streams of the queues that read any of them. */
  readonly queues: readonly StreamEntry[];
  /** They include the hidden streams of private jobs, and any stream in which a deleted queue has left copies. */
  readonly letterStreams: readonly string[];
  /** Empty while the cluster has nodes of 0.11.0. */
  readonly finishedStreams: readonly string[];
  /** The streams that the queues' settings name, or have named, each with the source of its queue. */
  readonly targets: readonly { readonly name: string; readonly source: string }[];
}

export async function findCopyStreams(
  view: View,
  calls: CopyStreamCalls,
  scopeId: number,
  erasure: Pick<Erasure, "sources">,
): Promise<CopyStreams> {
  const affected = streamsAffectedBy(view, scopeId, erasure).filter(({ isDeleted }) => !isDeleted);
  const sources = new Set(affected.map((entry) => scopeNameOf(view, entry)));
  const queues: StreamEntry[] = [];
  const letterStreams = new Set<string>();
  const finishedStreams = new Set<string>();
  const targets: { name: string; source: string }[] = [];
  const add = (streams: Set<string>, names: readonly string[] = []): void => {
    for (const name of names) for (const each of [streams, sources]) each.add(name);
  };
  // The loop also visits the names that it adds.
  for (const source of sources) {
    for (const queue of [...queuesOf(view, source)]) {
      queues.push(queue);
      const letters = (await calls.letterStreams(queue.streamId, []))?.result;
      const finished = supports(view, "furtherErasures") ? (await calls.finishedStreams(queue.streamId, []))?.result : undefined;
      add(letterStreams, letters);
      add(finishedStreams, finished);
      // The stream of a setting comes before its forks.
      for (const name of [letters?.[0], finished?.[0]]) if (name !== undefined) targets.push({ name, source });
    }
    add(letterStreams, withNamesOfForks(view, streamsOfDeletedQueues(view, source), []));
  }
  return { sources: [...sources], queues, letterStreams: [...letterStreams], finishedStreams: [...finishedStreams], targets };
}

/** Returns the tags of the streams of dead letters to which only jobs of `source` have come, through any number of queues. */
export function laterTagsOf(view: View, source: string, { letterStreams }: CopyStreams): string[] {
  const deletedSenders = new Map(
    [source, ...letterStreams].flatMap((name) => deletedQueueIdsOf(view, name).map((id) => [id, name] as const)),
  );
  // Null stands for the source of any other deleted queue, whose letters may have been read.
  const sourceOfSender = (senderId: number): string | null => {
    const sender = liveEntry(view, senderId);
    return sender === null ? (deletedSenders.get(senderId) ?? null) : sourceOfQueue(sender);
  };
  const sourcesOfSenders = (name: string): (string | null)[] => streamsOf(view, name).flatMap(deadLetterSenders).map(sourceOfSender);
  const names = new Set(letterStreams.filter((name) => name !== source && sourcesOfSenders(name).length > 0));
  const isOtherSource = (name: string | null): boolean => name === null || (name !== source && !names.has(name));
  for (let previousCount = 0; names.size !== previousCount; ) {
    previousCount = names.size;
    for (const name of names) if (sourcesOfSenders(name).some(isOtherSource)) names.delete(name);
  }
  return [...names].flatMap((name) => tagsOf(view, name));
}

/** Returns the names of the streams and topics that may have dead letters of this queue, which includes their forks. */
export function letterStreamsOf({ state, view }: QueueContext): string[] {
  const earlier = [...state.cursors].flatMap(([streamId, { kind }]) => (kind === "letters" ? (view.streamById(streamId) ?? []) : []));
  return withNamesOfForks(view, [state.config.settings.deadLetters], earlier);
}

/** The same for the streams that the setting `finishedJobs` names, or has named. */
export function finishedStreamsOf({ state, view }: QueueContext): string[] {
  const { settings, earlierFinishedJobs = [] } = state.config;
  const earlier = earlierFinishedJobs.flatMap((name) => streamsOf(view, name));
  return withNamesOfForks(view, settings.finishedJobs ? [settings.finishedJobs] : [], earlier);
}

function withNamesOfForks(view: View, current: readonly string[], earlier: readonly StreamEntry[]): string[] {
  const streams = [...current.flatMap((name) => streamsOf(view, name)), ...earlier].flatMap((entry) => withForks(view, entry));
  return [...new Set([...current, ...streams.filter(({ isDeleted }) => !isDeleted).map((entry) => scopeNameOf(view, entry))])];
}
