/** Decides how far an append may reach into the memory and the disk space that a node holds back. */
import type { WritePurpose } from "../../../io/disk/budget.ts";
import { isHiddenStream, KEPT_STREAM_PREFIX, PRIVATE_STREAM_PREFIX, type StreamEntry } from "../../../metadata/state/entries.ts";
import type { AppendRequest } from "../stream-service.ts";

export function appendPurposeOf(entry: StreamEntry, { isSettlement }: Pick<AppendRequest, "isSettlement">): WritePurpose {
  // The steps of a job are in a hidden stream too, but they are the user's values, and must not take what coordinators need.
  if (isSettlement === true) return "progress";
  if (!isHiddenStream(entry)) return "data";
  // A private job is new work, like any other job, and nothing depends on a kept job.
  return entry.name.startsWith(PRIVATE_STREAM_PREFIX) || entry.name.startsWith(KEPT_STREAM_PREFIX) ? "data" : "state";
}
