/** What must precede a request for an erasure: the checks of the streams that it would go on to, and the append of late copies. */
import { PicoError } from "../../../lib/errors.ts";
import { deletedSourcesOf } from "../../../metadata/apply/erased-streams.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { isHiddenStream } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS, defaultDeadLetters } from "../../../wire/queue-settings.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import { streamsOf } from "../../cluster/units.ts";
import { isProtectedName, protectedError } from "../../streams/protection.ts";
import { deadLetterSenders, finishedJobSenders } from "../definitions/directory.ts";
import { queueStreamName } from "../definitions/queue-service.ts";
import { headerText } from "../definitions/record-headers.ts";
import { type CopyStreamCalls, findCopyStreams } from "./copy-streams.ts";

/** This many of a stream's latest records are read, to see which queues have just begun to append dead letters to it. */
const LATEST_RECORDS = 100;

interface PreparationDeps {
  readonly view: View;
  readonly cluster: ClusterStreams;
}

/** What the caller of an erasure may do with other streams. */
export interface ErasureRights {
  mayErase(name: string): boolean;
  /** Whether it may see the settings of the queues that read this stream. */
  mayViewQueuesOf(source: string): boolean;
}

export interface PreparationCalls extends CopyStreamCalls {
  /** Resolves once the stream or topic has what the queue makes of the jobs that have ended so far. */
  readonly storeCopies: OwnerCall<[name: string], null>;
}

/**
 * Call it before the request's ends are read. Returns the names of the
 * streams and topics of dead letters and finished jobs to which the erasure would go on.
 */
export async function prepareErasure(
  deps: PreparationDeps,
  calls: PreparationCalls,
  name: string,
  rights: ErasureRights,
): Promise<string[]> {
  if (!supports(deps.view, "furtherErasures")) return [];
  const copyStreams = await requireErasableCopies(deps.view, calls, name, rights);
  for (const queueId of await findSenders(deps, name)) await calls.storeCopies(queueId, [name]);
  return copyStreams;
}

async function requireErasableCopies(
  view: View,
  calls: CopyStreamCalls,
  name: string,
  { mayErase, mayViewQueuesOf }: ErasureRights,
): Promise<string[]> {
  const [first] = streamsOf(view, name);
  if (first === undefined) return [];
  const scopeId = first.segment?.topicId ?? first.streamId;
  const { sources, letterStreams, finishedStreams, targets } = await findCopyStreams(view, calls, scopeId, {
    sources: deletedSourcesOf(view, first),
  });
  // A token for a source need not name the dead letters that its queues get by default.
  const defaults = new Set(sources.filter((source) => mayErase(source)).map(defaultDeadLetters));
  const names = [...letterStreams, ...finishedStreams].filter((each) => !streamsOf(view, each).some(isHiddenStream));
  const denied = new Set(names.filter((each) => !mayErase(each) && !defaults.has(each)));
  if (denied.size > 0) {
    // The error names only the streams that the token can also find in a queue's settings.
    const visible = new Set(targets.filter(({ source }) => mayViewQueuesOf(source)).map((target) => target.name));
    const needed = [...denied.intersection(visible)];
    if (needed.length < denied.size) needed.push("the deadLetters and finishedJobs of its queues, and of the queues that read those");
    const problem = `queues copy the records of ${name} to other streams, which would lose those copies too`;
    throw new PicoError("permission_denied", `${problem}; use a token that may also delete ${needed.join(", ")}`);
  }
  const protectedName = names.find((each) => isProtectedName(view, each));
  if (protectedName !== undefined) throw protectedError(protectedName, `lose the copies of the records that are erased from ${name}`);
  return names;
}

/** Returns the ids of the queues that may be appending dead letters or finished jobs to the stream or topic. */
async function findSenders({ view, cluster }: PreparationDeps, name: string): Promise<Set<number>> {
  const queueIds = new Set(streamsOf(view, name).flatMap(deadLetterSenders));
  for (const { streamId } of finishedJobSenders(view, name)) queueIds.add(streamId);
  // The options of a stream of dead letters do not name a queue that has just created it.
  for (const [streamId, tail] of await cluster.requireTails(name)) {
    const { records } = await cluster.readRange(streamId, Math.max(0, tail - LATEST_RECORDS), tail);
    for (const queue of new Set(records.flatMap((record) => headerText(record, DEAD_LETTER_HEADERS.queue) ?? []))) {
      const sender = view.streamByName(queueStreamName(queue));
      if (sender !== null) queueIds.add(sender.streamId);
    }
  }
  return queueIds;
}
