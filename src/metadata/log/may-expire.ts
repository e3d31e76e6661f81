import type { Metadata } from "./metadata.ts";

/** Whether a stream that is past its deadline counts as expired. No deadline can be trusted while the database's clock is jumping. */
export function mayExpireStreams(metadata: Pick<Metadata, "isDatabaseClockSteady" | "isRetentionPaused">): boolean {
  return metadata.isDatabaseClockSteady && !metadata.isRetentionPaused;
}
