/**
 * Takes the queues of a source and of its forks through the search for erased jobs (`erasure/erased-jobs.ts`). It runs on the node that
 * carries out the erasure. The progress is only in memory, so another node searches again from the start.
 */
import type { Clock } from "../../../lib/clock.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import { queuesAffectedBy } from "../definitions/directory.ts";
import type { SearchProgress } from "../erasure/erased-jobs.ts";

/** `removeSome` begins no further step after this long, so that its caller can turn to other work. */
const TURN_MS = 2000;

type Progress = SearchProgress | "finished";

interface RemovalDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view">;
}

export class ErasedJobRemoval {
  /** By scope id. `queues` has the progress of each queue by its id. */
  readonly #searches = new Map<number, { readonly erasureId: number; readonly queues: Map<number, Progress> }>();

  constructor(
    private readonly deps: RemovalDeps,
    private readonly takeStep: OwnerCall<[progress: SearchProgress | null], Progress>,
  ) {}

  /**
   * Cancels some erased jobs, and returns whether none is left. Call it until then, but only in the erasure's stage `readers`, and once
   * every node has stopped returning the records.
   */
  async removeSome(scopeId: number): Promise<boolean> {
    const { clock, metadata } = this.deps;
    this.#forgetEndedSearches();
    const scope = tableExportOf(metadata.view, scopeId);
    if (scope?.erasure === undefined) return true;
    const search = this.#searches.get(scopeId) ?? { erasureId: scope.erasure.id, queues: new Map<number, Progress>() };
    this.#searches.set(scopeId, search);

    const untilMs = clock.monotonicMs() + TURN_MS;
    for (const { streamId: queueId } of queuesAffectedBy(metadata.view, scopeId, scope.erasure)) {
      for (let progress = search.queues.get(queueId) ?? null; progress !== "finished"; ) {
        if (clock.monotonicMs() >= untilMs) return false;
        // There is no response if the queue has been deleted.
        const next: Progress = (await this.takeStep(queueId, [progress]))?.result ?? "finished";
        search.queues.set(queueId, next);
        // The queue is waiting for a write.
        if (Bun.deepEquals(next, progress)) return false;
        progress = next;
        // If the queue is on this node, a step may need no I/O, so this loop would block the event loop.
        await new Promise<void>((resolve) => clock.soon(resolve));
      }
    }
    this.#searches.delete(scopeId);
    return true;
  }

  #forgetEndedSearches(): void {
    for (const [scopeId, { erasureId }] of this.#searches) {
      const erasure = tableExportOf(this.deps.metadata.view, scopeId)?.erasure;
      if (erasure?.id !== erasureId || erasure.stage !== "readers") this.#searches.delete(scopeId);
    }
  }
}
