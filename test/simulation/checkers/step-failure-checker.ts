/**
 * Checks the failures of steps:
 * - A failure is reopened only if the handler has stored nothing after it. The simulated workers set no marks, so any such record may
 *   depend on it.
 * - A job whose failure has been reopened runs again only after a redrive, even if its worker has crashed before it rejected the job.
 * - A worker that cannot replay failures gets no job that has one.
 */
import { parseReceipt } from "../../../src/services/queues/definitions/receipt.ts";
import type { JobStep } from "../../../src/wire/jobs.ts";
import type { World } from "../world/world.ts";
import type { SteppedJob } from "./step-checker.ts";

/** The server stores these by itself. */
const PASSIVE_TYPES = ["signal", "elapsed"];

export class StepFailureChecker {
  /** The receipts of the deliveries that have reopened a failure. */
  readonly #reopening = new Map<SteppedJob, string[]>();

  constructor(private readonly world: World) {}

  /** Call it before the record is added to the job's. */
  sawRecord({ label, records }: SteppedJob, { type, name }: JobStep): void {
    if (type !== "reopened") return;
    const last = records.findLast((record) => !PASSIVE_TYPES.includes(record.type));
    const isOfLast = last?.type === "failed" && last.name === name;
    this.world.check(isOfLast, () => `${name} of ${label} is reopened after ${JSON.stringify(last)}`);
  }

  sawReopened(job: SteppedJob, receipt: string): void {
    this.#reopening.set(job, [...(this.#reopening.get(job) ?? []), receipt]);
  }

  /** `knownCount` is the number of the job's records that were known when the receive began. */
  sawDelivery(job: SteppedJob, receipt: string, { isOlderWorker, knownCount }: { isOlderWorker: boolean; knownCount: number }): void {
    const { world } = this;
    const hasFailure = job.records.slice(0, knownCount).some(({ type }) => type === "retry" || type === "failed");
    world.check(!isOlderWorker || !hasFailure, () => `${job.label} is delivered to an older worker although it has a failure`);
    const earlier = this.#reopening.get(job)?.find((other) => isLaterLeaseOfEntry(receipt, other));
    world.check(earlier === undefined, () => `${job.label} is delivered as ${receipt} without a redrive, after ${earlier} has reopened it`);
  }
}

/** A redrive gives a job a new position. */
function isLaterLeaseOfEntry(receipt: string, other: string): boolean {
  const later = parseReceipt(receipt);
  const earlier = parseReceipt(other);
  return later.streamId === earlier.streamId && later.offset === earlier.offset && later.leaseId > earlier.leaseId;
}
