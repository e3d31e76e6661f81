/**
 * Finds the dead jobs whose ids newer jobs have taken over, which a bulk redrive must skip. Say the charge of an order has died, and its
 * sender has sent it again with the same id. A redrive would charge the order twice.
 *
 * The state knows of the newer jobs that the queue has ingested (`state/deduplication/dead-ids.ts`). The others are found in the backlog.
 */
import { unavailable } from "../../../lib/errors.ts";
import type { QueueContext } from "../core/context.ts";
import { sentIdDigestOf } from "../core/endings/ending-job.ts";
import type { UnreadJob } from "../core/intake/backlog-duplicates.ts";
import type { Intake } from "../core/intake/intake.ts";
import type { DeadLetterReader } from "../dead-letters/reader.ts";
import type { DeadJobId, Job } from "../definitions/queue-service.ts";
import { isSqsMessage, jobIdOf } from "../definitions/record-headers.ts";
import { DeadIdBackfill } from "./dead-id-backfill.ts";

/** Returns null if the job has no id that another could take over. */
export function deadJobIdOf({ record }: Pick<Job, "record">): DeadJobId | null {
  // The id of an SQS message only drops the repeats of a few minutes, and may be a hash of its body.
  const digest = jobIdOf(record) === null || isSqsMessage(record) ? null : sentIdDigestOf(record);
  return digest === null ? null : { digest, sentAtMs: record.timestampMs };
}

export class IdTakeovers {
  readonly #backfill: DeadIdBackfill;
  #isRemoving = false;

  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    private readonly letters: DeadLetterReader,
  ) {
    this.#backfill = new DeadIdBackfill(context, letters);
  }

  start(): void {
    if (this.#backfill.isNeeded) this.context.inBackground(this.#backfill.complete());
  }

  /** Tells for each dead job whether its id has been taken over. Throws `unavailable` if the backlog is too long to tell. */
  async check(ids: readonly (DeadJobId | null)[]): Promise<boolean[]> {
    const { deadIds, config } = this.context.state;
    // Without deduplication no job takes an id, and those that share one are unrelated.
    if (config.settings.deduplicationMs === 0) return ids.map(() => false);
    if (this.#backfill.isNeeded) await this.#backfill.complete();
    const undecided = ids.flatMap((id) => (id === null || deadIds.isTakenOver(id.digest, id.sentAtMs) ? [] : [id.digest]));
    const unread = Map.groupBy(await this.#findUnread(undecided), ({ digest }) => digest);
    // A job that the queue has ingested during the search is in the state now.
    return ids.map((id) => {
      if (id === null) return false;
      const isNewer = (job: UnreadJob): boolean => job.origin.timestampMs > id.sentAtMs && this.#willTakeId(job);
      return deadIds.isTakenOver(id.digest, id.sentAtMs) || unread.get(id.digest)?.some(isNewer) === true;
    });
  }

  async #findUnread(digests: readonly string[]): Promise<UnreadJob[]> {
    if (digests.length === 0) return [];
    const { duplicates } = this.intake;
    const { jobs, isComplete } = await duplicates.findUnread(digests);
    if (!isComplete) {
      const problem = "a newer job with the id of a dead letter may be in a part of the backlog that the queue has not searched yet";
      throw unavailable(`${problem}; let the workers catch up, or retry the letters by their references`);
    }
    // A child that seems to be a duplicate may take the id from a dead one (`dead-job-ids.ts`), and this decides whether it does.
    for (const job of jobs) if (job.parent !== null && !this.#willTakeId(job)) await duplicates.dropIfDuplicate(job.origin);
    return jobs;
  }

  #willTakeId({ digest, times, canRepeat, isUnread }: UnreadJob): boolean {
    const { ids, config } = this.context.state;
    return canRepeat && isUnread() && ids.originalOf(digest, times, config.settings.deduplicationMs) === undefined;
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
