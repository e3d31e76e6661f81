/**
 * Takes the queues that an erasure affects through their searches for erased jobs (`erasure/erased-jobs.ts`). It runs on the node that
 * carries out the erasure, in two of its stages:
 * - `records`, before the first gap appears. The queues that send dead letters to the stream cancel those that are about to be erased. They
 *   count their dead letters by offset, so a gap must be one that they have cancelled.
 * - `readers`. The queues that read the stream cancel their erased jobs and the dead letters of those. So do the queues that read these
 *   dead letters, and so on.
 *
 * A job can move during the search, as it dies or is redriven, but each move ends in a record that is searched. So the searches run in
 * rounds, each over the records that are new since the last, until a whole round has met no copy of an erased job.
 *
 * The progress is only in memory, so another node searches again from the start.
 */
import type { Clock } from "../../../lib/clock.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import type { StreamOffsets } from "../core/context.ts";
import { queuesAffectedBy, queuesOf, sendersAffectedBy } from "../definitions/directory.ts";
import type { Search, SearchProgress } from "../erasure/erased-jobs.ts";

/** `removeSome` begins no further step after this long, so that its caller can turn to other work. */
const TURN_MS = 2000;

interface RemovalDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view">;
}

/** These have no response if the queue has been deleted. */
interface RemovalCalls {
  readonly cancelErased: OwnerCall<[search: Search, progress: SearchProgress | null], SearchProgress>;
  readonly letterStreams: OwnerCall<[], string[]>;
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
  letterStreams: readonly string[];
  /** Where the searches that have ended did so, by `keyOf`. */
  readonly searchedTails: Map<string, StreamOffsets>;
}

export class ErasedJobRemoval {
  /** By scope id. */
  readonly #removals = new Map<number, Removal>();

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
    const removal = this.#removals.get(scopeId) ?? newRemoval(erasure);
    this.#removals.set(scopeId, removal);

    const untilMs = clock.monotonicMs() + TURN_MS;
    while (removal.pending.length > 0 || removal.needsAnotherRound) {
      if (clock.monotonicMs() >= untilMs) return false;
      const [search] = removal.pending;
      if (search === undefined) await this.#planRound(scopeId, erasure, removal);
      else if (!(await this.#takeStep(scopeId, removal, search))) return false;
    }
    this.#removals.delete(scopeId);
    return true;
  }

  async #planRound(scopeId: number, erasure: Erasure, removal: Removal): Promise<void> {
    const { view } = this.deps.metadata;
    if (erasure.stage === "records") removal.pending = searchesOf(sendersAffectedBy(view, scopeId, erasure), "letters");
    else {
      const queues = queuesAffectedBy(view, scopeId, erasure);
      const letterStreams = await this.#findLetterStreams(queues);
      // The earlier rounds could not recognize the copies that have come through a stream which they did not know.
      if (letterStreams.some((name) => !removal.letterStreams.includes(name))) removal.searchedTails.clear();
      removal.letterStreams = letterStreams;
      const readers = letterStreams.flatMap((name) => queuesOf(view, name));
      removal.pending = [
        ...searchesOf(queues, "gaps").filter((search) => !removal.searchedTails.has(keyOf(search))),
        ...searchesOf(queues, "letters"),
        ...searchesOf(readers, "copies", "letters"),
      ];
    }
    removal.needsAnotherRound = false;
  }

  /** Returns the names of the streams that get the dead letters of these queues, of the queues that read those, and so on. */
  async #findLetterStreams(queues: readonly StreamEntry[]): Promise<string[]> {
    const names = new Set<string>();
    const queueIds = new Set(queues.map(({ streamId }) => streamId));
    for (const queueId of queueIds) {
      for (const name of (await this.calls.letterStreams(queueId, []))?.result ?? []) {
        names.add(name);
        for (const { streamId } of queuesOf(this.deps.metadata.view, name)) queueIds.add(streamId);
      }
    }
    return [...names];
  }

  /** Returns false if the queue is waiting for a write. */
  async #takeStep(scopeId: number, removal: Removal, search: PendingSearch): Promise<boolean> {
    const { queueId, kind, progress } = search;
    const { letterStreams } = removal;
    const searchedTails = removal.searchedTails.get(keyOf(search)) ?? [];
    const next = (await this.calls.cancelErased(queueId, [{ scopeId, letterStreams, kind, searchedTails }, progress]))?.result;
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
    for (const [scopeId, { id, stage }] of this.#removals) {
      const erasure = tableExportOf(this.deps.metadata.view, scopeId)?.erasure;
      if (erasure?.id !== id || erasure.stage !== stage) this.#removals.delete(scopeId);
    }
  }
}

function newRemoval({ id, stage }: Erasure): Removal {
  return { id, stage, pending: [], needsAnotherRound: true, letterStreams: [], searchedTails: new Map() };
}

function searchesOf(queues: readonly StreamEntry[], ...kinds: Search["kind"][]): PendingSearch[] {
  return queues.flatMap(({ streamId }) => kinds.map((kind) => ({ queueId: streamId, kind, progress: null })));
}

function keyOf({ queueId, kind }: PendingSearch): string {
  return `${queueId} ${kind}`;
}
