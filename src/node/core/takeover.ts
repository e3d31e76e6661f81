/**
 * Wires up both sides of a takeover: this node fences failed peers and takes over their WALs, and guards against peers doing the
 * same to it. A WAL on a local disk or in memory is never taken over.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { OWNERSHIP_CHECK_VALID_MS } from "../../domain/limits.ts";
import { warmCache } from "../../engine/recovery/cache-warming.ts";
import { type RecoveredWal, type RecoveryAttempt, recoverPeer } from "../../engine/recovery/peer-recovery.ts";
import { WalPrefetcher } from "../../engine/recovery/wal-prefetch.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { isTransientError } from "../../lib/transient-error.ts";
import { lastReportedDurableNumber } from "../../metadata/membership/heartbeat-payload.ts";
import { ExitWatch } from "../../services/ownership/exit-watch.ts";
import { Failover } from "../../services/ownership/failover.ts";
import type { OwnerLiveness } from "../../services/ownership/owner-liveness.ts";
import { OwnershipCheck } from "../../services/ownership/ownership-check.ts";
import { withProgressTimeout } from "../../services/ownership/recovery-attempt.ts";
import { isStepDown } from "../../services/ownership/step-down/store-watch.ts";
import { OPEN_GATE, type OwnershipGate } from "../../services/streams/ownership-gate.ts";
import type { Streams } from "../../services/streams/service/streams.ts";
import { canRecoverFrom } from "../consistency/consistency-check.ts";
import type { NodeContext } from "./components.ts";
import { sendFenceNotice } from "./fence-notice.ts";
import { canBeTakenOver, type NodeDeps } from "./options.ts";

type TakeoverDeps = Pick<
  NodeContext,
  | "clock"
  | "random"
  | "log"
  | "sql"
  | "store"
  | "wal"
  | "probePort"
  | "settings"
  | "budgets"
  | "metadata"
  | "engine"
  | "uploader"
  | "deleteGuard"
  | "stopping"
  | "onFatal"
>;

/**
 * Returns the segment number that a dead registration's WAL must reach, according to its heartbeats. Returns 0 for a local WAL,
 * which may have been copied before or after the database file, and for an in-memory WAL, which is lost with its process. Returns
 * null if the WAL is this node's own and the operator accepts missing data.
 */
export async function lastReportedSegment(
  victim: RegistrationName,
  deps: Pick<NodeDeps, "sql" | "wal" | "settings">,
): Promise<number | null> {
  const { sql, settings } = deps;
  if (settings.acceptsMissing === true && victim.nodeId === settings.nodeId) return null;
  return canBeTakenOver(deps) ? lastReportedDurableNumber(sql, victim) : 0;
}

/** Creates the ownership check that a response must pass if it relies on this node being the owner. */
export function createOwnershipGate(
  deps: Pick<NodeContext, "clock" | "wal" | "settings" | "metadata" | "engine" | "stopping">,
): OwnershipGate {
  if (!canBeTakenOver(deps)) return OPEN_GATE;
  const { clock, metadata, engine, settings, stopping } = deps;
  const { failoverTimeoutMs, hasFastFailover = false } = settings;
  return new OwnershipCheck({
    clock,
    failoverTimeoutMs,
    hasFastFailover,
    // A node that steps down is fenced before its failover timeout has passed. Fast failover allows for such a fence anyway.
    lastHeartbeat: () => (!hasFastFailover && isStepDown(stopping.reason) ? null : metadata.lastHeartbeat),
    notFencedAt: () => engine.notFencedAt,
    verifyNotFenced: () => engine.verifyNotFenced(),
  });
}

/** Creates the loop that repeats the ownership check while readers are waiting for records. */
export function createOwnershipCheckLoop(
  { clock, log, onFatal }: Pick<NodeContext, "clock" | "log" | "onFatal">,
  gate: OwnershipGate,
  streams: Streams,
): BackgroundLoop {
  return new BackgroundLoop({
    name: "answer_proof",
    task: "verifying ownership for waiting readers",
    intervalMs: OWNERSHIP_CHECK_VALID_MS,
    clock,
    logger: log,
    round: () => verifyOwnershipForWaiters(gate, streams),
    onFatal,
  });
}

/** Lets a fenced node that cannot reach its database detect the fence, and releases readers whose records will never arrive here. */
async function verifyOwnershipForWaiters(gate: OwnershipGate, streams: Streams): Promise<void> {
  if (streams.waiterCount === 0 || gate.isOpen) return;
  try {
    await gate.whenOpen();
  } catch (error) {
    streams.endWaits();
    throw error;
  }
}

/**
 * Uploads a peer's fenced WAL and ends its registration. A peer that stopped because the database lost commands has left a marker.
 * This node then stops too, because recovery would drop records acknowledged in streams that the database no longer knows.
 */
async function recoverFenced(
  deps: TakeoverDeps,
  victim: RegistrationName,
  self: RegistrationName,
  attempt: RecoveryAttempt,
): Promise<RecoveredWal> {
  const { clock, random, log, wal, metadata, engine, uploader, deleteGuard, settings, onFatal } = deps;
  const markers = deleteGuard.assertNoLostCommands().catch((error) => {
    if (isPicoError(error, "corrupt")) onFatal(error);
    throw error;
  });
  // Streams are unavailable until recovery ends, so the independent requests run concurrently.
  const [reportedNumber, silentSinceMs] = await Promise.all([
    lastReportedSegment(victim, deps),
    metadata.heartbeatReader.silentSinceMs(victim),
    markers,
  ]);
  const { budgets } = deps;
  const { recoveryBatchBytes: batchBytes = budgets.recoveryBatchBytes } = settings;
  const warm = (streamIds: readonly number[]) =>
    void warmCache({ clock, view: metadata.view, engine }, streamIds, attempt.signal).catch(onFatal);
  const { trimmer } = engine;
  sendFenceNotice(deps, victim);
  const recoveryDeps = { clock, random, log, metadata, wal, reportedNumber, silentSinceMs, uploader, trimmer, batchBytes, budgets, warm };
  return recoverPeer(recoveryDeps, victim, self, attempt);
}

/**
 * Recovers all fenced peers before this node serves, if no other node is live, as after `pico restore`. A restored database may not
 * know that a stream had moved to one of them, and serving that stream first would assign the same offsets again.
 *
 * Rejects on a transient failure, unless the operator accepts missing data. A WAL that cannot be recovered at all is left to
 * failover, which logs it, and does not block startup.
 */
export async function recoverAllFenced(deps: TakeoverDeps, self: RegistrationName): Promise<void> {
  const { metadata, settings, wal } = deps;
  const others = [...metadata.view.unendedRegistrations()].filter(({ name }) => !sameRegistration(name, self));
  if (settings.isWalPrivate === true || others.some(({ state }) => state === "live")) return;
  for (const { name } of others) {
    // A node that started in the meantime may have ended it.
    const victim = metadata.view.registration(name);
    if (victim?.state !== "fenced") continue;
    if (await canRecoverFrom(wal, victim, settings.databaseMovedFrom)) await recoverBeforeServing(deps, name, self);
  }
}

async function recoverBeforeServing(deps: TakeoverDeps, victim: RegistrationName, self: RegistrationName): Promise<void> {
  const { clock, metadata, log, stopping } = deps;
  const registration = formatRegistration(victim);
  metadata.reportRecovering([victim]);
  log.info("recovering a fenced node before serving", { registration });
  try {
    const stats = await withProgressTimeout(clock, stopping, new AbortController(), (attempt) =>
      recoverFenced(deps, victim, self, attempt),
    );
    log.info("recovered a fenced node: its streams will be served here", { registration, ...stats });
  } catch (error) {
    if (stopping.aborted) throw error;
    // A peer that won the race has trimmed the WAL, which looks like corruption.
    await metadata.catchUp().catch((failure) => log.debug("failed to catch up with the command log", { error: failure }));
    if (metadata.view.registration(victim)?.state === "ended") log.info("another node has recovered a fenced node", { registration });
    else if (isTransientError(error) && deps.settings.acceptsMissing !== true) throw unrecovered(registration, error);
    else log.warn("failed to recover a fenced node before serving", { registration, error });
  } finally {
    metadata.reportRecovering([]);
  }
}

function unrecovered(registration: string, error: unknown): PicoError {
  const why = `cannot recover the fenced node ${registration} yet, and it may have appended to this node's streams: ${messageOf(error)}`;
  return new PicoError(
    "unavailable",
    `${why}. If the failure persists, start once with --accept-missing to postpone this recovery`,
    { retryAfterSeconds: 1 },
    error,
  );
}

/** Creates the loop that detects failed peers and takes over from them. `isStoreFailing` returns true while this node cannot write. */
export function createFailover(
  deps: TakeoverDeps,
  isStoreFailing: () => boolean,
  { zoneOf, isUnreachable, memoryShortageOf }: OwnerLiveness,
): Failover {
  const { clock, random, wal, log, metadata, settings, onFatal } = deps;
  const { isWalPrivate = false } = settings;
  const readAhead = new WalPrefetcher({ store: wal, clock, random, budgets: deps.budgets }, onFatal);
  const exitWatch = createExitWatch(deps, () => failover.wake());
  const failover: Failover = new Failover({
    clock,
    log,
    view: metadata.view,
    databaseMovedFrom: settings.databaseMovedFrom,
    // A node with a private WAL cannot read the WAL of any peer.
    self: () => (isWalPrivate ? null : metadata.registration),
    monitor: () => metadata.heartbeatMonitor,
    exitWatch,
    isStoreFailing,
    zoneOf,
    isUnreachable,
    memoryShortageOf,
    catchUp: () => metadata.catchUp(),
    fence: (victim, counter) => metadata.propose({ type: "fence", victim }, [{ victim, counter }]).outcome,
    prepareFor: (suspect) => readAhead.setTarget(suspect),
    recover: async (victim, self, attempt) => ({
      ...(await recoverFenced(deps, victim, self, { ...attempt, prefetched: readAhead.take(victim) })),
    }),
    reportRecovering: (victims) => metadata.reportRecovering(victims),
    onFatal,
  });
  return failover;
}

/** The node that dies decides whether its failover is fast, so this node's own settings play no part. */
function createExitWatch({ clock, log, sql, probePort, metadata }: TakeoverDeps, onExited: () => void): ExitWatch | undefined {
  const { presence } = sql;
  if (presence === undefined || probePort === undefined) return undefined;
  return new ExitWatch({ clock, log, view: metadata.view, presence, probePort, onExited });
}
