/** Decides how far an append may reach into the memory and the disk space that a node holds back. */
import type { WritePurpose } from "../../../io/disk/budget.ts";
import { isHiddenStream, type StreamEntry } from "../../../metadata/state/entries.ts";
import type { AppendRequest } from "../stream-service.ts";

export function appendPurposeOf(entry: StreamEntry, { isSettlement }: Pick<AppendRequest, "isSettlement">): WritePurpose {
  if (isHiddenStream(entry)) return "state";
  return isSettlement === true ? "progress" : "data";
}
