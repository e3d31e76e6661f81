/**
 * Finds the dead jobs whose ids newer jobs have taken over, which a bulk redrive must skip. Say the charge of an order has died, and its
 * sender has sent it again with the same id. A redrive would charge the order twice.
 *
 * The state knows of the newer jobs that the queue has ingested (`state/deduplication/dead-ids.ts`). The others are found in the backlog.
 * An older job takes the id over too, when it runs again after a retry.
 */
import { isPicoError } from "../../../lib/errors.ts";
import type { QueueContext } from "../core/context.ts";
import type { IdConflicts } from "../dead-letters/id-conflicts.ts";
import type { DeadLetterReader } from "../dead-letters/reader.ts";
import type { DeadJobId, Job } from "../definitions/queue-service.ts";
import { DeadIdBackfill } from "./dead-id-backfill.ts";

export class IdTakeovers {
  readonly #backfill: DeadIdBackfill;
  #isRemoving = false;

  constructor(
    private readonly context: QueueContext,
    private readonly conflicts: IdConflicts,
    private readonly letters: DeadLetterReader,
  ) {
    this.#backfill = new DeadIdBackfill(context, letters);
  }

  start(): void {
    if (this.#backfill.isNeeded) this.context.inBackground(this.#backfill.complete());
  }

  /** Tells for each dead job whether its id has been taken over. Throws `unavailable` if the backlog is too long to tell. */
  async check(ids: readonly (DeadJobId | null)[]): Promise<boolean[]> {
    const { deadIds, ids: takenIds, config } = this.context.state;
    // Without deduplication no job takes an id, and those that share one are unrelated.
    if (config.settings.deduplicationMs === 0) return ids.map(() => false);
    if (this.#backfill.isNeeded) await this.#backfill.complete();
    const undecided = ids.flatMap((id) => (id === null || deadIds.isTakenOver(id.digest, id.sentAtMs) ? [] : [id.digest]));
    const unread = Map.groupBy(await this.conflicts.findUnread(undecided), ({ digest }) => digest);
    // A job that the queue has ingested during the search is in the state now.
    return ids.map((id) => {
      if (id === null) return false;
      const { digest, sentAtMs } = id;
      const holder = takenIds.holderOf(digest);
      const pending = (unread.get(digest) ?? []).filter((job) => job.isPending()).map(({ origin }) => origin);
      // The job itself is among these if another request has just redriven it.
      const unfinished = holder === undefined ? pending : [holder, ...pending];
      return deadIds.isTakenOver(digest, sentAtMs) || unfinished.some(({ timestampMs }) => timestampMs !== sentAtMs);
    });
  }

  /** Marks a dead job whose id has been taken over, for a lookup. If the backlog is too long to search, only the ingested jobs count. */
  async withTakeover(job: Job): Promise<Job> {
    const id = job.state === "dead" ? this.conflicts.idOf(job) : null;
    if (id === null) return job;
    const [isTakenOver] = await this.check([id]).catch((error: unknown) => {
      if (!isPicoError(error, "unavailable")) throw error;
      return [this.context.state.deadIds.isTakenOver(id.digest, id.sentAtMs)];
    });
    return isTakenOver === true ? { ...job, isIdTakenOver: true } : job;
  }

  /** Forgets the ids whose dead letters are gone. That takes a read of all the others, so it waits until at least half are gone. */
  keepUp(): void {
    if (this.context.state.deadIds.size > 0 && !this.#isRemoving) this.context.inBackground(this.#removeUnneeded());
  }

  async #removeUnneeded(): Promise<void> {
    const { state, clock } = this.context;
    this.#isRemoving = true;
    try {
      await this.#backfill.complete();
      if (state.deadIds.size <= 2 * (await this.letters.index.remainingCountMax())) return;
      const pause = (): Promise<void> => new Promise((resolve) => clock.soon(resolve));
      await state.deadIds.removeUnneeded(() => this.#findNeededIds(), pause);
    } finally {
      this.#isRemoving = false;
    }
  }

  async #findNeededIds(): Promise<(digest: string) => boolean> {
    const { entries, unfinishedIds } = this.context.state;
    const hasLetter = await this.letters.index.remainingIds();
    // These jobs are about to get a dead letter.
    const ofDeadEntries = new Set(entries.dead.values().map((entry) => unfinishedIds.digestOf(entry)));
    return (digest) => hasLetter(digest) || ofDeadEntries.has(digest);
  }
}
