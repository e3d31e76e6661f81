/** Tells the operator of a full disk how to get space back. It names no stream, because every client sees it. */
import type { SpaceDemand } from "./budget.ts";
import type { DiskContent } from "./disk.ts";

const DELETE_STREAMS = "delete or trim streams (pico admin space lists the largest), set a retention, or add disk space";
const RELEASE_HOLD = "a GC hold keeps all deleted data, so run pico admin gc release once no backup needs it";

export function describeRemedy(contents: ReadonlySet<DiskContent>, { isGcHeld, hasUnexportedTrims }: SpaceDemand): string {
  const hasObjects = contents.has("objects");
  const steps = [hasObjects ? DELETE_STREAMS : "free or add disk space"];
  if (isGcHeld && (hasObjects || contents.has("wal"))) steps.push(RELEASE_HOLD);
  if (hasUnexportedTrims && hasObjects) {
    const keep = contents.has("files") ? "move the files to another disk (pico serve --files)" : "run pico topic flush NAME";
    steps.push(`trimmed records stay until they are exported, so ${keep}, or discard those records with pico topic set NAME --files off`);
  }
  return steps.join("; ");
}
