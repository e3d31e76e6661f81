/** The tag that makes a retry conditional, so that a repeated request cannot end a later wait or redrive a later death. Pure. */
import type { Job } from "../queue-service.ts";
import { parseReceipt } from "../receipt.ts";

/** Shown for a job that is ready or leased. It matches no job, so a retry with it cannot end a wait that begins meanwhile. */
export const TAG_WITHOUT_EFFECT = "none";

/**
 * Identifies one delay or one death of a job, and is the same on every coordinator. A delivery lies between any two delays, so its receipt
 * tells them apart. Returns null if a retry would do nothing, or if the dead letter is not stored yet.
 */
export function retryTagOf({ state, receipt = "", deadAtMs }: Job): string | null {
  if (state === "dead") return deadAtMs === undefined ? null : `dead-${deadAtMs.toString(36)}`;
  if (state !== "delayed") return null;
  const hasBeenDelivered = (parseReceipt(receipt)?.leaseId ?? 0) !== 0;
  // The receipt itself must not be shown.
  return `delayed-${hasBeenDelivered ? Bun.hash.crc32(receipt).toString(36) : "0"}`;
}
