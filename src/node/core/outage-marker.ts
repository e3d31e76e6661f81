/**
 * Stores a marker while a node cannot reach its database. The outage may end in a failover to a standby that lacks commands. A running
 * node would notice that, but one that is restarted in the meantime has only the markers to compare the log with.
 */

import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { ageMs } from "../../lib/clock-reading.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { NodeContext } from "./components.ts";

const CHECK_INTERVAL_MS = 500;

type OutageMarkerDeps = Pick<
  NodeContext,
  "clock" | "log" | "settings" | "metadata" | "engine" | "mirror" | "deleteGuard" | "stopping" | "onFatal"
>;

/** Runs until `stopping` aborts, and so also while a graceful stop waits for the database. Makes no requests while heartbeats succeed. */
export function startOutageMarker(deps: OutageMarkerDeps): void {
  const { clock, log, settings, stopping, onFatal } = deps;
  if (settings.canDatabaseFailOver !== true) return;
  const loop = new BackgroundLoop({
    name: "outage_marker",
    task: "storing the marker that detects a rollback of the unreachable database",
    intervalMs: CHECK_INTERVAL_MS,
    clock,
    logger: log,
    round: () => markIfUnreachable(deps),
    onFatal,
  });
  stopping.addEventListener("abort", () => void loop.stop(), { once: true });
  loop.start();
}

async function markIfUnreachable({ clock, log, metadata, engine, mirror, deleteGuard }: OutageMarkerDeps): Promise<void> {
  const { lastHeartbeat, view } = metadata;
  // Until the mirror is active, some nodes read only the ordinary markers.
  const markers = mirror?.isActive === true ? (deleteGuard.unmirrored ?? deleteGuard) : deleteGuard;
  const silentMs = lastHeartbeat === null ? engine.uptimeMs : ageMs(lastHeartbeat, clock);
  if (silentMs < OWNER_SILENCE_MS || markers.markedIndex >= view.appliedIndex) return;
  // A backup copies the store after the database, and a newer marker in that copy would make nodes refuse the pair.
  if (isGcHeld(metadata)) return;
  await markers.mark();
  log.info("the database does not respond; stored a marker to detect a rollback", { index: markers.markedIndex });
}
