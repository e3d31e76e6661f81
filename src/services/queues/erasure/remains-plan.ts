/**
 * Plans the further erasures that remove what queues have made of the jobs of one erasure. It runs on the node that carries out the
 * erasure, once every job and every copy has been cancelled, so that no queue makes another copy.
 *
 * 1. Each queue stores its finished jobs, and clears its own streams (`queue-remains.ts`).
 * 2. The streams of copies are read up to their tails, to count the copies.
 * 3. Each of those streams gets a further erasure for each request, even if no copy was counted, because trimmed records and the rows of
 *    a table have bytes too. It selects the copies by their origins, so a shared stream loses nothing else.
 *
 * The progress is only in memory, and every step can be repeated.
 */
import type { Clock } from "../../../lib/clock.ts";
import { withForks } from "../../../metadata/apply/erased-streams.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { CopyFacts } from "../../../metadata/commands/copied-sources.ts";
import { ALL_OFFSETS, type FurtherErasure } from "../../../metadata/commands/erasure-commands.ts";
import { isProtected } from "../../../metadata/commands/stream-options.ts";
import { isHiddenStream } from "../../../metadata/state/entries.ts";
import { hasPlainFiles } from "../../../metadata/state/file-export.ts";
import { scopeIdOf } from "../../../metadata/state/payload-scope.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import { streamsOf } from "../../cluster/units.ts";
import { copiedSourcesOf, firstEndsOf, requestedTargetsOf, tagsOf } from "../definitions/copied-sources.ts";
import { keptStreamName } from "../definitions/kept-stream-names.ts";
import { CopyCount, type CopyKind } from "./copy-count.ts";
import { type CopyStreamCalls, type CopyStreams, findCopyStreams, laterTagsOf } from "./copy-streams.ts";
import { countOutputsOfDeletedQueues, deletedQueueIdsOf } from "./deleted-queues.ts";
import type { ErasureReach } from "./erased-copies.ts";
import type { QueueRemains, RemainsProgress } from "./queue-remains.ts";

export interface Remains {
  readonly further: readonly FurtherErasure[];
  readonly copies: CopyFacts;
}

interface PlanDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly cluster: ClusterStreams;
}

export interface PlanCalls extends CopyStreamCalls {
  readonly eraseRemains: OwnerCall<[reach: ErasureReach, progress: RemainsProgress | null], RemainsProgress>;
}

/** A stream or topic with copies, and its tails. */
interface SearchedStream {
  readonly name: string;
  readonly kind: CopyKind;
  readonly tails: ReadonlyMap<number, number>;
}

export class RemainsPlan {
  readonly #pendingQueueIds: number[];
  #progress: RemainsProgress | null = null;
  readonly #ofQueues: QueueRemains[] = [];
  #counting: { readonly searched: readonly SearchedStream[]; readonly count: CopyCount } | null = null;

  private constructor(
    private readonly deps: PlanDeps,
    private readonly calls: PlanCalls,
    private readonly streams: CopyStreams,
    private readonly reach: Required<ErasureReach>,
  ) {
    this.#pendingQueueIds = streams.queues.map(({ streamId }) => streamId);
  }

  static async begin(deps: PlanDeps, calls: PlanCalls, scopeId: number): Promise<RemainsPlan> {
    const { view } = deps;
    const scope = tableExportOf(view, scopeId);
    const streams = await findCopyStreams(view, calls, scopeId, { sources: scope?.erasure?.sources ?? [] });
    const laterTags = laterTagsOf(view, scope?.name ?? "", streams);
    return new RemainsPlan(deps, calls, streams, { scopeId, letterStreams: streams.letterStreams, laterTags });
  }

  /** Returns null if it has more to do at `untilMs`, which is a monotonic time, or if a queue is waiting for a write. */
  async continueUntil(untilMs: number): Promise<Remains | null> {
    const { clock } = this.deps;
    while (clock.monotonicMs() < untilMs) {
      const [queueId] = this.#pendingQueueIds;
      if (queueId === undefined) {
        this.#counting ??= await this.#beginCount();
        if (!(await this.#counting.count.readPage())) return this.#finish(this.#counting.searched, this.#counting.count);
      } else if (!(await this.#takeStep(queueId))) return null;
      // A step may need no I/O, so the loop would block the event loop.
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    return null;
  }

  /** Returns false if the queue is waiting for a write. */
  async #takeStep(queueId: number): Promise<boolean> {
    const next = (await this.calls.eraseRemains(queueId, [this.reach, this.#progress]))?.result;
    if (next !== undefined && next.result === null) {
      const hasAdvanced = !Bun.deepEquals(next, this.#progress);
      this.#progress = next;
      return hasAdvanced;
    }
    if (next?.result != null) this.#ofQueues.push(next.result);
    this.#progress = null;
    this.#pendingQueueIds.shift();
    return true;
  }

  async #beginCount(): Promise<{ searched: SearchedStream[]; count: CopyCount }> {
    const { view, cluster } = this.deps;
    const { scopeId, laterTags } = this.reach;
    const { queues, letterStreams, finishedStreams } = this.streams;
    const kinds = new Map<string, CopyKind>();
    if (queues.length > 0) kinds.set(tableExportOf(view, scopeId)?.name ?? "", "moved");
    for (const { streamId } of queues) kinds.set(keptStreamName(streamId), "kept");
    for (const name of finishedStreams) kinds.set(name, "finished");
    for (const name of letterStreams) kinds.set(name, "letters");

    const copyTags = new Set([...letterStreams, ...finishedStreams].flatMap((name) => tagsOf(view, name)));
    const count = new CopyCount(view, cluster, { scopeId, laterTags, copyTags });
    const firstEnds = firstEndsOf(view, scopeId);
    const searched: SearchedStream[] = [];
    for (const [name, kind] of kinds) {
      const tails = await cluster.requireTails(name);
      // A queue copies a job's payload before it appends the record, so even an empty stream may have one.
      const hasPayloads = streamsOf(view, name).some((entry) => view.payloadScope(scopeIdOf(entry)) !== null);
      if (!hasPayloads && !tails.values().some((tail) => tail > 0)) continue;
      searched.push({ name, kind, tails });
      // Private jobs are erased too, but are no dead letters to a user.
      if (this.#isProtected(name) || (kind === "letters" && streamsOf(view, name).some(isHiddenStream))) continue;
      for (const [streamId, to] of tails) {
        // The records that a fork shares are counted in its source.
        count.add({ kind, streamId, from: firstEnds.get(streamId) ?? view.streamById(streamId)?.fork?.offset ?? 0, to });
      }
    }
    return { searched, count };
  }

  #finish(searched: readonly SearchedStream[], { counts, unattributedCount, keylessCount }: CopyCount): Remains {
    // The source has just been searched, and seldom has a copy beyond the ends.
    const wanted = searched.filter(({ kind }) => kind !== "moved" || counts.moved > 0);
    const erasable = wanted.filter(({ name }) => !this.#isProtected(name));
    const sum = (countOf: (remains: QueueRemains) => number | boolean): number =>
      this.#ofQueues.reduce((total, remains) => total + Number(countOf(remains)), 0);
    const { view } = this.deps;
    const { sources } = this.streams;
    const dropped = sources.flatMap((name) => deletedQueueIdsOf(view, name)).map((streamId) => ({ streamId, endOffset: ALL_OFFSETS }));
    const ofDeleted = dropped.length === 0 ? [] : [{ scopeId: this.reach.scopeId, dropped, dropsDeleted: true }];
    return {
      further: [
        ...ofDeleted,
        ...this.#ofQueues.flatMap(({ further }) => further),
        ...erasable.flatMap((stream) => this.#erasuresOf(stream)),
      ],
      copies: {
        deadLetterCount: counts.letters + counts.moved,
        keptJobCount: counts.kept,
        finishedRecordCount: counts.finished,
        clearedJobCount: sum(({ jobCount }) => jobCount),
        clearedQueueCount: sum(({ jobCount }) => jobCount > 0),
        queuesWithSchedules: sum(({ hasSchedules }) => hasSchedules),
        queuesWithPausedKeys: sum(({ hasPausedKeys }) => hasPausedKeys),
        queuesWithChildren: sum(({ hasChildren }) => hasChildren),
        queuesWithParents: sum(({ hasParents }) => hasParents),
        unattributedCount,
        unattributedResultCount: sum(({ unreachedCount }) => unreachedCount),
        keylessRecordCount: keylessCount,
        exportedStreamCount: searched.filter(({ name, kind }) => kind !== "moved" && streamsOf(view, name).some(hasPlainFiles)).length,
        leftOutputCount: sources.reduce((total, name) => total + countOutputsOfDeletedQueues(view, name), 0),
        protectedStreamCount: wanted.length - erasable.length,
      },
    };
  }

  #erasuresOf({ name, tails }: SearchedStream): FurtherErasure[] {
    const { view } = this.deps;
    const entries = streamsOf(view, name);
    const [first] = entries;
    if (first === undefined) return [];
    const ends = entries.map(({ streamId, segment }) => ({
      streamId,
      segmentId: segment?.segmentId ?? 0,
      endOffset: tails.get(streamId) ?? 0,
    }));
    const { scopeId, laterTags } = this.reach;
    return requestedTargetsOf(view, scopeId).map((target) => ({
      scopeId: first.segment?.topicId ?? first.streamId,
      copies: { requestId: target.requestId, ends, copiesOf: copiedSourcesOf(view, scopeId, target, laterTags) },
    }));
  }

  /** A request is refused if a stream is protected, but that can change afterwards. */
  #isProtected(name: string): boolean {
    const { view } = this.deps;
    return streamsOf(view, name).some((entry) => withForks(view, entry).some(({ settings }) => isProtected(settings)));
  }
}
