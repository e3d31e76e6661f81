/**
 * Remembers which jobs have survived each loss of data. In a loss, such as a restore from a backup, the cluster goes on without records
 * that it may have acknowledged, and streams assign those offsets again (`metadata/state/losses.ts`). Clients may still have references and
 * receipts of the jobs that are gone.
 *
 * A job at a settled offset normally counts as done, even if its record is trimmed and its outcome forgotten. Now suppose that a restore
 * loses job A at offset 50, and a new job B gets offset 50 and succeeds. A lookup of A would wrongly say that it is done.
 *
 * So for each loss, the queue stores a `LostPeriod`. Its `endMs` is the time of the loss, and identifies it. Its `survivors` have two
 * offsets for each segment of the source, `end` and `lostFrom`, which are usually equal:
 *
 *       survived    |    in doubt    |    lost
 *                  end            lostFrom
 *
 * `restore/lost-periods.ts` searches the source for these offsets. `lostFrom` is null until it has been able to read that segment.
 */
import type { Loss } from "../../../../metadata/state/view.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import { PRIVATE_SEGMENT_ID } from "../../definitions/private-jobs.ts";
import type { LostPeriod } from "../format/record.ts";
import { StoredValue } from "../format/stored-value.ts";

/** Each loss adds to every snapshot of the queue, so only the latest ones count. */
export const LOST_PERIODS_MAX = 100;

export type Survival = "survived" | "lost" | "in_doubt";

export class LostPeriods extends StoredValue<"lostPeriods"> {
  constructor() {
    super("lostPeriods");
  }

  /** Oldest first. */
  get all(): readonly LostPeriod[] {
    return this.value ?? [];
  }

  /**
   * The number from which lease ids count: 0 at first, and after a loss, the time of that loss, used merely as a large number.
   *
   * A lease id is this number plus an offset in the queue's hidden stream. A loss reuses those offsets too, so with a fixed start, a
   * receipt from before the loss could settle another job. Each loss raises the start, and so keeps the new ids above the old ones.
   */
  get firstLeaseId(): number {
    return this.value?.at(-1)?.endMs ?? 0;
  }

  /**
   * Whether a receipt may belong to a delivery that was lost, and so perhaps to another job that had the same offset. That is so if its
   * lease id is from before the latest loss, unless the job at that offset still has this very id (`latestLeaseId`). Such a receipt is
   * stale even for SQS, which otherwise accepts the receipts of a job's earlier deliveries.
   */
  mayBeLostDelivery(leaseId: number, latestLeaseId: number | undefined): boolean {
    return leaseId < this.firstLeaseId && leaseId !== latestLeaseId;
  }

  find({ atMs }: Loss): LostPeriod | undefined {
    return this.all.find(({ endMs }) => endMs === atMs);
  }

  /** Returns the losses whose search is not complete: those that have no period yet, and those with a segment that has not been read. */
  unsearchedAmong(losses: readonly Loss[]): Loss[] {
    return losses.slice(-LOST_PERIODS_MAX).filter((loss) => this.find(loss)?.survivors.some(({ lostFrom }) => lostFrom === null) ?? true);
  }

  /** Replaces any earlier period of the same loss. */
  put(period: LostPeriod): void {
    const periods = [...this.all.filter(({ endMs }) => endMs !== period.endMs), period];
    this.set(periods.sort((left, right) => left.endMs - right.endMs).slice(-LOST_PERIODS_MAX));
  }

  /**
   * Returns whether the job has survived all of the cluster's losses. If the queue has no period for a loss, the jobs sent before it are in
   * doubt.
   */
  survivalOf(origin: JobOrigin, losses: readonly Loss[]): Survival {
    const laterLosses = losses.slice(-LOST_PERIODS_MAX).filter(({ atMs }) => origin.timestampMs < atMs);
    const survivals = laterLosses.map((loss) => survivalIn(this.find(loss), origin));
    if (survivals.includes("lost")) return "lost";
    return survivals.includes("in_doubt") ? "in_doubt" : "survived";
  }
}

function survivalIn(period: LostPeriod | undefined, { segmentId, offset, timestampMs }: JobOrigin): Survival {
  // The stream of private jobs is not searched for survivors.
  if (period === undefined || segmentId === PRIVATE_SEGMENT_ID) return "in_doubt";
  const ofSegment = period.survivors.find((each) => each.segmentId === segmentId);
  // The source did not have this segment after the loss. Segments are numbered in order, so one with a higher id than all others was
  // created in the lost period. Any other had been drained and removed before.
  if (ofSegment === undefined) return period.survivors.every((each) => each.segmentId < segmentId) ? "lost" : "survived";
  // The jobs that have survived below `end` were all sent by `sentUntilMs`. A job with such an offset and a later time cannot be one of
  // them. It may have been sent to another copy of the cluster, such as the one from which the backup was taken.
  if (offset < ofSegment.end) return timestampMs <= ofSegment.sentUntilMs ? "survived" : "in_doubt";
  return ofSegment.lostFrom !== null && offset >= ofSegment.lostFrom ? "lost" : "in_doubt";
}
