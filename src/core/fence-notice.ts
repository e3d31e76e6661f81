/**
 * Word of a fence, for an owner that is cut off from the database and keeps writing. A tombstone would tell it, but must win the
 * race for its next number: the writer takes each within one round trip, and a takeover needs three to aim at one. So a takeover
 * that keeps losing leaves a notice in the store, `<cluster>/fence/<node>/<epoch>`, and an owner whose heartbeats fail looks for its own.
 *
 * A notice decides nothing: where the WAL ends is the tombstone's word alone. It is written only behind an applied fence, so that
 * whoever finds one stops as it would on hearing from the database.
 */

import { BackgroundLoop } from "../lib/async/background-loop.ts";
import { utf8Encoder } from "../lib/bytes.ts";
import { ageMs } from "../lib/clock-reading.ts";
import { fencedNode } from "../lib/identity/fenced-error.ts";
import type { RegistrationName } from "../lib/identity/registration.ts";
import { retryLog } from "../lib/telemetry/retry-log.ts";
import type { ObjectStore } from "../storage/object-store.ts";
import type { NodeUnits } from "./components.ts";
import { canBeTakenOver } from "./options.ts";

/** Between two looks for that notice, by a node whose heartbeats have failed for its failover limit. */
const FENCE_NOTICE_LOOK_MS = 500;

/** For whoever comes across one; no program reads it. */
const NOTICE_BYTES = utf8Encoder.encode("This run of a PicoMQ node is fenced.\n");

/** What stores the notice, each time it is called; `victim` must be fenced by then. Nobody waits for it: the tombstone may win without. */
export function fenceNoticePoster(units: NodeUnits, victim: RegistrationName): () => void {
  const warn = retryLog(units.log, "a fenced node keeps writing its WAL, and the notice that would stop it cannot be stored");
  return () => void storeOf(units).create(keyOf(units, victim), NOTICE_BYTES).catch(warn);
}

/** Ends the node with `fenced_node` where it finds its notice. Asks the store nothing while heartbeats are taken. */
export function createFenceNoticeWatch(units: NodeUnits): BackgroundLoop {
  return new BackgroundLoop({
    name: "fence_notice",
    task: "looking in the store whether this node is fenced",
    intervalMs: FENCE_NOTICE_LOOK_MS,
    clock: units.clock,
    logger: units.log,
    round: () => lookForNotice(units),
    onFatal: units.onFatal,
  });
}

async function lookForNotice(units: NodeUnits): Promise<void> {
  const { clock, metadata, engine, settings, onFatal } = units;
  const { registration: self, lastHeartbeat } = metadata;
  const silentMs = lastHeartbeat === null ? engine.uptimeMs : ageMs(lastHeartbeat, clock);
  if (self === null || !canBeTakenOver(units) || silentMs < settings.failoverTimeoutMs) return;
  const [store, key] = [storeOf(units), keyOf(units, self)];
  if ((await store.size(key)) !== null) onFatal(fencedNode(self, null, `${key} in ${store.description} says so`));
}

/** Whoever outruns a takeover reaches the bucket of its WAL. */
function storeOf({ wal, store }: NodeUnits): ObjectStore {
  return wal.objects ?? store;
}

function keyOf({ settings }: NodeUnits, { nodeId, nodeEpoch }: RegistrationName): string {
  return `${settings.clusterId}/fence/${nodeId}/${nodeEpoch}`;
}
