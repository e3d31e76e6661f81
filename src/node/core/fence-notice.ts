/**
 * Notifies a node that it has been fenced when it cannot reach the database. The tombstone is not enough: an idle node never hits
 * it, nor does one whose WAL is in that database, and a busy one can keep winning the race for the next segment number. So every
 * takeover stores a notice at `<cluster>/fence/<node>/<epoch>`, and a node whose heartbeats are failing polls for its own. If all
 * nodes lose the database, none is fenced, and they all keep running.
 *
 * A notice decides nothing: only the tombstone determines where the WAL ends. A notice is written only after the fence has been
 * applied, so a node that finds one stops just as if it had read the fence from the database.
 *
 * Known limit: notices are never deleted. If a node reuses a `--node-epoch` that the database has forgotten, an old notice can stop
 * it during a database outage that it would otherwise survive.
 */

import { fencedError } from "../../domain/identity/fenced-error.ts";
import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { type RetryPolicy, retry } from "../../lib/async/retry.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { ageMs } from "../../lib/clock-reading.ts";
import { isPicoError } from "../../lib/errors.ts";
import { OutageLog } from "../../lib/telemetry/outage-log.ts";
import type { NodeContext } from "./components.ts";
import { canBeTakenOver } from "./options.ts";

/** Interval at which a node polls for its notice once its heartbeats have been failing for the failover timeout. */
const FENCE_NOTICE_POLL_MS = 500;
/** A notice that the store rejects is retried for a few minutes. */
const NOTICE_RETRY_MS: RetryPolicy["delayMs"] = [250, 10_000];
const NOTICE_ATTEMPTS_MAX = 30;

type NoticeDeps = Pick<NodeContext, "log" | "settings" | "store" | "wal">;
type NoticeWatchDeps = NoticeDeps & Pick<NodeContext, "clock" | "engine" | "metadata" | "onFatal">;

/** The content is for operators who come across the object; no program reads it. */
const NOTICE_BYTES = utf8Encoder.encode("This run of a PicoMQ node is fenced.\n");

/** Starts to store the notice. `victim` must be fenced. The takeover does not wait for it, because only the tombstone matters for safety. */
export function sendFenceNotice(deps: NoticeDeps & Pick<NodeContext, "clock" | "random" | "stopping">, victim: RegistrationName): void {
  const { clock, random, log, stopping } = deps;
  const outage = new OutageLog({ log, startMessage: "failed to store the notice that stops a fenced node" });
  const onRetry = (error: unknown): void => outage.failed(error);
  const policy: RetryPolicy = {
    clock,
    random,
    signal: stopping,
    delayMs: NOTICE_RETRY_MS,
    attemptsMax: NOTICE_ATTEMPTS_MAX,
    isRetryable: (error) => isPicoError(error),
    onRetry,
  };
  retry(policy, () => storeOf(deps).create(keyOf(deps, victim), NOTICE_BYTES)).catch(onRetry);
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
  if ((await store.size(key)) === null) return;
  const reason = `its heartbeats do not reach the database, and it found the fence notice ${key} in ${store.description}`;
  onFatal(fencedError(self, null, reason));
}

/** Prefers the WAL's bucket: a writer that keeps winning the race against a takeover can certainly reach it. */
function storeOf({ wal, store }: NoticeDeps): ObjectStore {
  return wal.objects ?? store;
}

function keyOf({ settings }: NoticeDeps, { nodeId, nodeEpoch }: RegistrationName): string {
  return `${settings.clusterId}/fence/${nodeId}/${nodeEpoch}`;
}
