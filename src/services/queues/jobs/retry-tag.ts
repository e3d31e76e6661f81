/**
 * A retry tag makes the retry of a job conditional, as an ETag does. A client looks the job up, and sends its tag with the retry. If
 * that request is repeated after the job has run and is delayed or dead again, the tag no longer matches, and nothing happens. Pure.
 */
import type { Job } from "../definitions/queue-service.ts";
import { parseReceipt } from "../definitions/receipt.ts";

/** The tag that a lookup shows for a ready or leased job. It never matches, so a retry with it cannot end a delay that begins later. */
const TAG_WITHOUT_EFFECT = "none";

/** The tag of a job that is still in the delay that it was sent with. Senders rely on its text. */
export const FIRST_DELAY_TAG = "delayed-0";

export function shownRetryTagOf(job: Job): string | null {
  return job.state === "ready" || job.state === "leased" ? TAG_WITHOUT_EFFECT : retryTagOf(job);
}

/**
 * Returns a tag that identifies the job's current delay or dead letter, and survives a failover. A job is delivered between any two of its
 * delays, so its latest receipt tells them apart. Returns null if a retry would do nothing, or if the dead letter is not stored yet.
 */
export function retryTagOf({ state, receipt = "", deadAtMs }: Pick<Job, "state" | "receipt" | "deadAtMs">): string | null {
  if (state === "dead") return deadAtMs === undefined ? null : `dead-${deadAtMs.toString(36)}`;
  if (state !== "delayed") return null;
  const hasBeenDelivered = (parseReceipt(receipt)?.leaseId ?? 0) !== 0;
  // The tag has only a hash of the receipt, because the receipt would let the viewer settle the job.
  return hasBeenDelivered ? `delayed-${Bun.hash.crc32(receipt).toString(36)}` : FIRST_DELAY_TAG;
}
