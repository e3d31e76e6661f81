/** Repeats a question about streams for those that have changed their owner meanwhile. */
import type { Clock } from "../../lib/clock.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { Reroutes } from "../ownership/reroutes.ts";
import { OUTDATED, type PartResult, type SegmentPart } from "../topics/segments/messages.ts";

export interface FollowMovesDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view">;
}

/**
 * Returns one result for each part. `ask` must change nothing, because it may be called several times.
 *
 * A stream's old owner responds with "outdated" as soon as a transfer has begun, which may be before this node knows of it. The dispatcher
 * then brings the view up to date, so the next attempt goes to the new owner. A part can also be outdated because its stream has expired
 * or been deleted, and is then not asked about again.
 */
export async function followMoves<Part extends SegmentPart, Value>(
  deps: FollowMovesDeps,
  parts: readonly Part[],
  ask: (parts: readonly Part[]) => Promise<readonly PartResult<Value>[]>,
  reroutes: Reroutes = new Reroutes(deps.clock),
): Promise<readonly PartResult<Value>[]> {
  const { view } = deps.metadata;
  const ownersBefore = parts.map(({ streamId }) => view.streamById(streamId)?.owner);
  const results = await ask(parts);
  const moved = parts.filter(({ streamId }, at) => {
    const entry = results[at]?.kind === "outdated" ? liveEntry(view, streamId) : null;
    return entry !== null && (entry.transfer !== null || entry.owner !== ownersBefore[at]);
  });
  if (moved.length === 0 || !(await reroutes.next())) return results;

  const repeated = await followMoves(deps, moved, ask, reroutes);
  const repeatedByPart = new Map(moved.map((part, at) => [part, repeated[at]]));
  return parts.map((part, at) => repeatedByPart.get(part) ?? results[at] ?? OUTDATED);
}
