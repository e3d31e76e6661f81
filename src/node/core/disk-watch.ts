/** Measures a serving node's disks every second, and tells their budgets what the node has stored. */

import { OBJECT_BYTES_TARGET } from "../../domain/limits.ts";
import type { SpaceDemand } from "../../io/disk/budget.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import { firstNeededOffset } from "../../metadata/state/file-export.ts";
import type { View } from "../../metadata/state/view.ts";
import type { NodeContext } from "./components.ts";

const INTERVAL_MS = 1000;
/** A store with more objects than this is assumed to have one of full size. */
const SEARCHED_OBJECTS_MAX = 2000;

type DiskWatchDeps = Pick<NodeContext, "clock" | "log" | "space" | "metadata" | "engine" | "onFatal">;

/** `collectGarbage` is called in each round in which space is low. */
export function createDiskWatch(deps: DiskWatchDeps, collectGarbage: () => void): BackgroundLoop {
  const { clock, log, space, metadata, engine, onFatal } = deps;
  let peakBacklogBytes = 0;
  let largest = { index: -1, bytes: 0 };
  const demand = (): SpaceDemand => {
    const { view } = metadata;
    const { backlogBytes, undurableBytes } = engine;
    peakBacklogBytes = Math.max(peakBacklogBytes, backlogBytes);
    if (largest.index !== view.appliedIndex) largest = { index: view.appliedIndex, bytes: largestObjectBytes(view) };
    return {
      backlogBytes,
      undurableBytes,
      peakBacklogBytes,
      largestObjectBytes: largest.bytes,
      streamCount: view.streamCount,
      isGcHeld: isGcHeld(metadata),
      hasUnexportedTrims: space.isLow("objects") && hasUnexportedTrims(view),
    };
  };
  const round = async (): Promise<void> => {
    space.start(demand);
    await space.refresh();
    engine.uploadIfSpaceIsShort();
    if (space.isLow("objects")) collectGarbage();
  };
  return new BackgroundLoop({
    name: "disk_space",
    task: "measuring free disk space",
    intervalMs: INTERVAL_MS,
    clock,
    logger: log,
    round,
    onFatal,
  });
}

function hasUnexportedTrims(view: View): boolean {
  for (const streamId of view.streamIdsWithFiles()) {
    const entry = liveEntry(view, streamId);
    if (entry !== null && firstNeededOffset(entry) < entry.startOffset) return true;
  }
  return false;
}

function largestObjectBytes(view: View): number {
  const liveCount = view.objectStats().levels.reduce((sum, { objects }) => sum + objects, 0);
  if (liveCount > SEARCHED_OBJECTS_MAX) return OBJECT_BYTES_TARGET;
  let bytes = 0;
  for (const { state, summary } of view.objects()) if (state === "live") bytes = Math.max(bytes, summary?.sizeBytes ?? 0);
  return bytes;
}
