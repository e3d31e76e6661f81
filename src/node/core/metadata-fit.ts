/** Ends a start whose metadata cannot fit the node's memory. The kernel would kill the node a moment later, without any message. */
import { boundsOf, type MemoryPressure } from "../../domain/memory/memory-level.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatBytes } from "../../lib/format-count.ts";
import { MIB } from "../../lib/units.ts";

/** With less room than this, a node cannot even index the names of its streams and open its listeners. */
const ROOM_BYTES_MIN = 24 * MIB;
const ADVICE_STEP_BYTES = 128 * MIB;

/** `loadedShare` is the part of the snapshot's rows that is in memory, above 0. Throws `settings`. */
export function checkMetadataFits(memory: MemoryPressure, enforcedBytes: number, loadedShare: number): void {
  // At `ok`, the figure includes garbage.
  if (memory.level === "ok" || memory.usedBytes < enforcedBytes - ROOM_BYTES_MIN) return;
  const expectedBytes = memory.usedBytes / loadedShare;
  let advisedBytes = ADVICE_STEP_BYTES;
  while (boundsOf("full", advisedBytes).endBytes < expectedBytes) advisedBytes += ADVICE_STEP_BYTES;
  throw new PicoError(
    "settings",
    `the cluster's metadata does not fit this node's memory of ${formatBytes(enforcedBytes)}; ` +
      `give the node ${formatBytes(advisedBytes)}, and delete unused streams or topics before you lower that again`,
    { isStartup: true },
  );
}
