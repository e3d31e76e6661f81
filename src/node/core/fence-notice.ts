/**
 * Notifies an owner that it has been fenced when it cannot reach the database and keeps writing. A tombstone would stop it, but the
 * tombstone must win the race for the next segment number: the writer claims a number in one round trip, while a takeover needs
 * three. So a takeover that keeps losing the race stores a notice at `<cluster>/fence/<node>/<epoch>`, and an owner whose
 * heartbeats are failing polls for its own notice.
 *
 * A notice decides nothing: only the tombstone determines where the WAL ends. A notice is written only after the fence has been
 * applied, so a node that finds one stops just as if it had read the fence from the database.
 *
 * Known limit: notices are never deleted. If a node reuses a `--node-epoch` that the database has forgotten, an old notice can stop
 * it during a database outage that it would otherwise survive.
 */

import type { ObjectStore } from "../../io/storage/object-store.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { ageMs } from "../../lib/clock-reading.ts";
import { fencedError } from "../../lib/identity/fenced-error.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { OutageLog } from "../../lib/telemetry/outage-log.ts";
import type { NodeContext } from "./components.ts";
import { canBeTakenOver } from "./options.ts";

/** Interval at which a node polls for its notice once its heartbeats have been failing for the failover timeout. */
const FENCE_NOTICE_POLL_MS = 500;

type NoticeDeps = Pick<NodeContext, "log" | "settings" | "store" | "wal">;
type NoticeWatchDeps = NoticeDeps & Pick<NodeContext, "clock" | "engine" | "metadata" | "onFatal">;

/** The content is for operators who come across the object; no program reads it. */
const NOTICE_BYTES = utf8Encoder.encode("This run of a PicoMQ node is fenced.\n");

/**
 * Returns a function that stores the notice. `victim` must be fenced before it is called. The write is not awaited, because the
 * tombstone may win without it.
 */
export function createFenceNotifier(deps: NoticeDeps, victim: RegistrationName): () => void {
  const outage = new OutageLog({ log: deps.log, startMessage: "failed to store the notice that stops a fenced node from writing its WAL" });
  return () =>
    void storeOf(deps)
      .create(keyOf(deps, victim), NOTICE_BYTES)
      .catch((error: unknown) => outage.failed(error));
}

/** Stops the node with `fenced_node` if it finds its notice. Makes no store requests while heartbeats succeed. */
export function createFenceNoticeWatch(deps: NoticeWatchDeps): BackgroundLoop {
  return new BackgroundLoop({
    name: "fence_notice",
    task: "polling the store for a fence notice",
    intervalMs: FENCE_NOTICE_POLL_MS,
    clock: deps.clock,
    logger: deps.log,
    round: () => pollForNotice(deps),
    onFatal: deps.onFatal,
  });
}

async function pollForNotice(deps: NoticeWatchDeps): Promise<void> {
  const { clock, metadata, engine, settings, onFatal } = deps;
  const { registration: self, lastHeartbeat } = metadata;
  const silentMs = lastHeartbeat === null ? engine.uptimeMs : ageMs(lastHeartbeat, clock);
  if (self === null || !canBeTakenOver(deps) || silentMs < settings.failoverTimeoutMs) return;
  const [store, key] = [storeOf(deps), keyOf(deps, self)];
  if ((await store.size(key)) !== null) onFatal(fencedError(self, null, `found the fence notice ${key} in ${store.description}`));
}

/** Prefers the WAL's bucket: a writer that keeps winning the race against a takeover can certainly reach it. */
function storeOf({ wal, store }: NoticeDeps): ObjectStore {
  return wal.objects ?? store;
}

function keyOf({ settings }: NoticeDeps, { nodeId, nodeEpoch }: RegistrationName): string {
  return `${settings.clusterId}/fence/${nodeId}/${nodeEpoch}`;
}
