/**
 * Takes the queues that an erasure affects through their searches for erased jobs (`erasure/erased-jobs.ts`). It runs on the node that
 * carries out the erasure, in two of its stages:
 * - `records`, before the first gap appears. The queues that send dead letters to the stream cancel those that are about to be erased. They
 *   count their dead letters by offset, so a gap must be one that they have cancelled.
 * - `readers`. The queues that read the stream cancel their erased jobs and the dead letters of those. So do the queues that read these
 *   dead letters or their finished jobs, and so on. A further erasure needs only the first of these, because it removes cancelled copies.
 *
 * A job can move during the search, as it dies or is redriven, but each move ends in a record that is searched. So the searches run in
 * rounds, each over the records that are new since the last, until a whole round has met no copy of an erased job.
 *
 * After that, `eraseRemains` plans the further erasures (`erasure/remains-plan.ts`).
 *
 * The progress is only in memory, so another node searches again from the start.
 */
import type { Clock } from "../../../lib/clock.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { supports } from "../../../metadata/commands/features.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import type { StreamOffsets } from "../core/context.ts";
import { firstEndsOf, requestedTargetsOf } from "../definitions/copied-sources.ts";
import { queuesAffectedBy, queuesOf, sendersAffectedBy } from "../definitions/directory.ts";
import { findCopyStreams, laterTagsOf } from "../erasure/copy-streams.ts";
import { noteDeletedQueue } from "../erasure/deleted-queues.ts";
import type { ErasureReach } from "../erasure/erased-copies.ts";
import type { Search, SearchProgress } from "../erasure/erased-jobs.ts";
import { type ErasureRights, type PreparationCalls, prepareErasure } from "../erasure/preparation.ts";
import { type PlanCalls, type Remains, RemainsPlan } from "../erasure/remains-plan.ts";

/** `removeSome` begins no further step after this long, so that its caller can turn to other work. */
const TURN_MS = 2000;

interface RemovalDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly cluster: ClusterStreams;
}

/** These have no response if the queue has been deleted. */
interface RemovalCalls extends PlanCalls, PreparationCalls {
  readonly cancelErased: OwnerCall<[search: Search, progress: SearchProgress | null], SearchProgress | null>;
}

interface PendingSearch {
  readonly queueId: number;
  readonly kind: Search["kind"];
  progress: SearchProgress | null;
}

/** The work for one stage of an erasure. */
interface Removal extends Pick<Erasure, "id" | "stage"> {
  /** What is left of the current round. */
  pending: PendingSearch[];
  needsAnotherRound: boolean;
  reach: ErasureReach;
  /** Where the searches that have ended did so, by `keyOf`. */
  readonly searchedTails: Map<string, StreamOffsets>;
}

export class ErasedJobRemoval {
  /** By scope id. */
  readonly #removals = new Map<number, Removal>();
  readonly #plans = new Map<number, Pick<Erasure, "id" | "stage"> & { readonly plan: RemainsPlan }>();

  constructor(
    private readonly deps: RemovalDeps,
    private readonly calls: RemovalCalls,
  ) {}

  /**
   * Cancels some erased jobs, and returns whether none is left for the erasure's current stage. Call it until then. In the stage `readers`,
   * every node must have stopped returning the records.
   */
  async removeSome(scopeId: number): Promise<boolean> {
    const { clock, metadata } = this.deps;
    this.#forgetEndedRemovals();
    const erasure = tableExportOf(metadata.view, scopeId)?.erasure;
    if (erasure === undefined) return true;
    const removal = this.#removals.get(scopeId) ?? newRemoval(scopeId, erasure);
    this.#removals.set(scopeId, removal);

    const untilMs = clock.monotonicMs() + TURN_MS;
    while (removal.pending.length > 0 || removal.needsAnotherRound) {
      if (clock.monotonicMs() >= untilMs) return false;
      const [search] = removal.pending;
      if (search === undefined) await this.#planRound(scopeId, erasure, removal);
      else if (!(await this.#takeStep(removal, search))) return false;
    }
    this.#removals.delete(scopeId);
    return true;
  }

  /** Returns the further erasures, or null if it must be called again. Call it in the stage `readers`, once no erased job is left. */
  async eraseRemains(scopeId: number): Promise<Remains | null> {
    const { clock, metadata, cluster } = this.deps;
    const { view } = metadata;
    this.#forgetEndedRemovals();
    const erasure = tableExportOf(view, scopeId)?.erasure;
    if (erasure === undefined) return null;
    const plan = this.#plans.get(scopeId)?.plan ?? (await RemainsPlan.begin({ clock, view, cluster }, this.calls, scopeId));
    this.#plans.set(scopeId, { id: erasure.id, stage: erasure.stage, plan });
    const remains = await plan.continueUntil(clock.monotonicMs() + TURN_MS);
    if (remains !== null) this.#plans.delete(scopeId);
    return remains;
  }

  /** Returns the streams of copies, and throws unless the caller may erase those too. Call it before the ends of a request are read. */
  prepare(name: string, rights: ErasureRights): Promise<string[]> {
    const { metadata, cluster } = this.deps;
    return prepareErasure({ view: metadata.view, cluster }, this.calls, name, rights);
  }

  /** Call it before a queue is deleted, so that later erasures find what it leaves. `owned` are the streams that are deleted with it. */
  async prepareDelete(queueId: number, source: string, owned: readonly string[]): Promise<void> {
    if (owned.includes(source) || !supports(this.deps.metadata.view, "furtherErasures")) return;
    const letters = (await this.calls.letterStreams(queueId, []))?.result ?? [];
    const finished = (await this.calls.finishedStreams(queueId, []))?.result ?? [];
    const copyStreams = [...letters, ...finished].filter((name) => !owned.includes(name));
    await noteDeletedQueue(this.deps, { queueId, source, copyStreams });
  }

  async #planRound(scopeId: number, erasure: Erasure, removal: Removal): Promise<void> {
    const { view } = this.deps.metadata;
    if (erasure.stage === "records") removal.pending = searchesOf(sendersAffectedBy(view, scopeId, erasure), "letters");
    else {
      const queues = queuesAffectedBy(view, scopeId, erasure);
      const ofCopies = requestedTargetsOf(view, scopeId).length === 0 ? [] : await this.#planSearchesOfCopies(erasure, queues, removal);
      removal.pending = [...searchesOf(queues, "gaps").filter((search) => !removal.searchedTails.has(keyOf(search))), ...ofCopies];
    }
    removal.needsAnotherRound = false;
  }

  async #planSearchesOfCopies(erasure: Erasure, queues: readonly StreamEntry[], removal: Removal): Promise<PendingSearch[]> {
    const { view } = this.deps.metadata;
    const { scopeId } = removal.reach;
    const streams = await findCopyStreams(view, this.calls, scopeId, erasure);
    const { letterStreams, finishedStreams } = streams;
    // The earlier rounds could not recognize the copies that have come through a stream which they did not know.
    if (letterStreams.some((name) => !removal.reach.letterStreams.includes(name))) removal.searchedTails.clear();
    const readers = [...new Set([...letterStreams, ...finishedStreams])].flatMap((name) => queuesOf(view, name));
    if (!supports(view, "furtherErasures")) {
      removal.reach = { scopeId, letterStreams };
      return [...searchesOf(queues, "letters"), ...searchesOf(readers, "copies", "letters")];
    }
    removal.reach = { scopeId, letterStreams, laterTags: laterTagsOf(view, tableExportOf(view, scopeId)?.name ?? "", streams) };
    // A redrive may have moved a job to the source while the request was being stored. That copy lies beyond the request's ends.
    const firstEnds = [...firstEndsOf(view, scopeId)];
    for (const search of searchesOf(queues, "copies")) removal.searchedTails.getOrInsert(keyOf(search), firstEnds);
    return [...searchesOf(queues, "copies", "letters", "finished"), ...searchesOf(readers, "copies", "letters", "finished")];
  }

  /** Returns false if the queue is waiting for a write. */
  async #takeStep(removal: Removal, search: PendingSearch): Promise<boolean> {
    const { queueId, kind, progress } = search;
    const searchedTails = removal.searchedTails.get(keyOf(search)) ?? [];
    const next = (await this.calls.cancelErased(queueId, [{ ...removal.reach, kind, searchedTails }, progress]))?.result;
    if (next === null) return false;
    if (next?.hasMetCopy === true) removal.needsAnotherRound = true;
    if (next === undefined || next.ranges.length === 0) {
      removal.searchedTails.set(keyOf(search), next?.tails ?? []);
      removal.pending.shift();
    } else if (Bun.deepEquals(next, progress)) return false;
    else search.progress = next;
    // If the queue is on this node, a step may need no I/O, so the caller's loop would block the event loop.
    await new Promise<void>((resolve) => this.deps.clock.soon(resolve));
    return true;
  }

  #forgetEndedRemovals(): void {
    for (const byScopeId of [this.#removals, this.#plans]) {
      for (const [scopeId, { id, stage }] of byScopeId) {
        const erasure = tableExportOf(this.deps.metadata.view, scopeId)?.erasure;
        if (erasure?.id !== id || erasure.stage !== stage) byScopeId.delete(scopeId);
      }
    }
  }
}

function newRemoval(scopeId: number, { id, stage }: Erasure): Removal {
  return { id, stage, pending: [], needsAnotherRound: true, reach: { scopeId, letterStreams: [] }, searchedTails: new Map() };
}

function searchesOf(queues: readonly StreamEntry[], ...kinds: Search["kind"][]): PendingSearch[] {
  return queues.flatMap(({ streamId }) => kinds.map((kind) => ({ queueId: streamId, kind, progress: null })));
}

function keyOf({ queueId, kind }: PendingSearch): string {
  return `${queueId} ${kind}`;
}
