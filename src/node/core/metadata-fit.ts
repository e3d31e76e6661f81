/** Ends a start whose metadata cannot fit the node's memory. The kernel would kill the node a moment later, without any message. */
import { boundsOf, type MemoryPressure } from "../../domain/memory/memory-level.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatBytes } from "../../lib/format-count.ts";
import { MIB } from "../../lib/units.ts";
import type { SnapshotProgress } from "../../metadata/log/snapshot-loader.ts";

/** With less room than this, a node cannot even index the names of its streams and open its listeners. */
const ROOM_BYTES_MIN = 24 * MIB;
/** What the smallest kind of row takes in memory, which is a plain stream with a short name. */
const ROW_BYTES_MIN = 200;
const ADVICE_STEP_BYTES = 128 * MIB;

/** `progress` is null while the log is replayed, because nothing tells how much that will add. Throws `settings`. */
export function checkMetadataFits(memory: MemoryPressure, enforcedBytes: number, progress: SnapshotProgress | null): void {
  if (memory.level !== "full") return;
  const { loadedCount, rowCount } = progress ?? { loadedCount: 1, rowCount: 1 };
  const leastBytes = memory.usedBytes + (rowCount - loadedCount) * ROW_BYTES_MIN;
  if (leastBytes < enforcedBytes - ROOM_BYTES_MIN) return;
  const expectedBytes = (memory.usedBytes * rowCount) / loadedCount;
  let advisedBytes = ADVICE_STEP_BYTES;
  while (boundsOf("full", advisedBytes).endBytes < expectedBytes) advisedBytes += ADVICE_STEP_BYTES;
  throw new PicoError(
    "settings",
    `the cluster's metadata does not fit this node's memory of ${formatBytes(enforcedBytes)}; ` +
      `give the node at least ${formatBytes(advisedBytes)}, and delete unused streams or topics before you lower that again`,
    { isStartup: true },
  );
}
