/**
 * Takeover between nodes, from both sides: this one fences others and goes on with their WALs, and knows that others may do so
 * with its own. A WAL on a local disk, or in the memory of its process, is taken over by nobody.
 */
import { warmCache } from "../engine/recovery/cache-warming.ts";
import { type RecoveredWal, type RecoveryAttempt, recoverForeign } from "../engine/recovery/peer-recovery.ts";
import { WalReadAhead } from "../engine/recovery/wal-prefetch.ts";
import { BackgroundLoop } from "../lib/async/background-loop.ts";
import { isPicoError, messageOf, PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { ANSWER_PROOF_MS } from "../lib/limits.ts";
import { isPassing } from "../lib/transient-error.ts";
import { lastToldNumber } from "../metadata/membership/heartbeat-payload.ts";
import { Failover } from "../ownership/failover.ts";
import { canTakeOver } from "../ownership/failover-plan.ts";
import { AnswerProof } from "../ownership/ownership-check.ts";
import { whileGettingOn } from "../ownership/recovery-attempt.ts";
import { type AnswerGate, OPEN_GATE } from "../streams/ownership-gate.ts";
import type { Streams } from "../streams/service/streams.ts";
import type { NodeUnits } from "./components.ts";
import { fenceNoticePoster } from "./fence-notice.ts";
import { RECOVERY_BATCH_BYTES } from "./limits.ts";
import { canBeTakenOver, type NodeCoreComponents } from "./options.ts";

/**
 * How far the WAL of the dead must reach. One on a local disk is copied together with a file of the database, in any order;
 * one in memory is gone with its process. Null: an operator gives up what is missing, which is this node's own.
 */
export async function toldNumberOf(victim: RegistrationName, components: NodeCoreComponents): Promise<number | null> {
  const { sql, settings } = components;
  if (settings.acceptsMissing === true && victim.nodeId === settings.nodeId) return null;
  return canBeTakenOver(components) ? lastToldNumber(sql, victim) : 0;
}

/** What answers pass that tell what this node knows as an owner. */
export function createAnswerGate(units: NodeUnits): AnswerGate {
  if (!canBeTakenOver(units)) return OPEN_GATE;
  const { clock, metadata, engine, settings } = units;
  return new AnswerProof({
    clock,
    failoverTimeoutMs: settings.failoverTimeoutMs,
    lastHeartbeat: () => metadata.lastHeartbeat,
    provenAt: () => engine.provenAt,
    prove: () => engine.prove(),
  });
}

/** Looks at the gate while readers wait behind it. */
export function createWaiterProof({ clock, log, onFatal }: NodeUnits, gate: AnswerGate, streams: Streams): BackgroundLoop {
  return new BackgroundLoop({
    name: "answer_proof",
    task: "proving to readers who wait that this node is not fenced",
    intervalMs: ANSWER_PROOF_MS,
    clock,
    logger: log,
    round: () => proveToWaiters(gate, streams),
    onFatal,
  });
}

/** A fenced node whose database is away learns it so, and readers who wait for what it will never get are sent on. */
async function proveToWaiters(gate: AnswerGate, streams: Streams): Promise<void> {
  if (streams.waiterCount === 0 || gate.isOpen) return;
  try {
    await gate.whenOpen();
  } catch (error) {
    streams.endWaits();
    throw error;
  }
}

/**
 * Uploads and ends another node's fenced registration. One that stopped because the database lost commands has left a marker: what it
 * acknowledged in streams that are not known here would be dropped, so that this node stops as well.
 */
async function recoverFenced(
  units: NodeUnits,
  victim: RegistrationName,
  self: RegistrationName,
  attempt: RecoveryAttempt,
): Promise<RecoveredWal> {
  const { clock, random, log, wal, metadata, engine, uploader, removalGate, settings, onFatal } = units;
  const markers = removalGate.assertReached().catch((error) => {
    if (isPicoError(error, "corrupt")) onFatal(error);
    throw error;
  });
  // Streams wait for it: what does not need the other's answer is asked at once.
  const [toldNumber] = await Promise.all([toldNumberOf(victim, units), markers]);
  const { recoveryBatchBytes: batchBytes = RECOVERY_BATCH_BYTES } = settings;
  const warm = (streamIds: readonly number[]) =>
    void warmCache({ clock, view: metadata.view, engine }, streamIds, attempt.signal).catch(onFatal);
  const { trimmer } = engine;
  const onOutrun = fenceNoticePoster(units, victim);
  const components = { clock, random, log, metadata, wal, toldNumber, onOutrun, uploader, trimmer, batchBytes, warm };
  return recoverForeign(components, victim, self, attempt);
}

/**
 * Before this node serves: recovers all who were fenced, if nobody else lives, as behind `pico restore`. A database that was restored may not
 * know that a stream had moved to one of them; whoever went on with it sooner would give the same offsets again. Rejects where that may
 * be possible later, unless an operator gives up what is missing. What cannot be recovered at all is left to the failover, and keeps no node from its start.
 */
export async function recoverAllFenced(units: NodeUnits, self: RegistrationName): Promise<void> {
  const { metadata, settings } = units;
  const own = metadata.view.registration(self);
  const others = [...metadata.view.unendedRegistrations()].filter(({ name }) => !sameRegistration(name, self));
  if (own === null || settings.isWalPrivate === true || others.some(({ state }) => state === "live")) return;
  for (const { name } of others) {
    // Nodes that have started since may have ended it.
    const victim = metadata.view.registration(name);
    if (victim?.state === "fenced" && canTakeOver(own, victim)) await recoverBeforeServing(units, name, self);
  }
}

async function recoverBeforeServing(units: NodeUnits, victim: RegistrationName, self: RegistrationName): Promise<void> {
  const { clock, metadata, log, stopping } = units;
  const registration = formatRegistration(victim);
  metadata.tellRecovering([victim]);
  log.info("recovering a fenced node before this one serves", { registration });
  try {
    const figures = await whileGettingOn(clock, stopping, new AbortController(), (attempt) => recoverFenced(units, victim, self, attempt));
    log.info("recovered a fenced node: its streams will be served here", { registration, ...figures });
  } catch (error) {
    if (stopping.aborted) throw error;
    // Another node that was faster has trimmed what it ended, which looks like damage.
    await metadata.catchUp().catch((failure) => log.debug("the view could not be brought to the head", { error: failure }));
    if (metadata.view.registration(victim)?.state === "ended") log.info("another node has recovered a fenced node", { registration });
    else if (isPassing(error) && units.settings.acceptsMissing !== true) throw unrecovered(registration, error);
    else log.warn("a fenced node could not be recovered before this one serves", { registration, error });
  } finally {
    metadata.tellRecovering([]);
  }
}

function unrecovered(registration: string, error: unknown): PicoError {
  const why = `the fenced node ${registration} cannot be recovered yet, and may have gone on with streams of this one: ${messageOf(error)}`;
  return new PicoError(
    "unavailable",
    `${why}. If that does not pass, start once with --accept-missing, which leaves it to later`,
    { retryAfterSeconds: 1 },
    error,
  );
}

/** Of other nodes. */
export function createFailover(units: NodeUnits): Failover {
  const { clock, random, wal, log, metadata, settings, onFatal } = units;
  const { isWalPrivate = false } = settings;
  const readAhead = new WalReadAhead({ store: wal, clock, random }, onFatal);
  return new Failover({
    clock,
    log,
    view: metadata.view,
    // A WAL of this process alone reaches no other.
    self: () => (isWalPrivate ? null : metadata.registration),
    watch: () => metadata.heartbeatWatch,
    catchUp: () => metadata.catchUp(),
    fence: (victim, counter) => metadata.propose({ type: "fence", victim }, [{ victim, counter }]).outcome,
    prepareFor: (suspect) => readAhead.turnTo(suspect),
    recover: async (victim, self, attempt) => ({
      ...(await recoverFenced(units, victim, self, { ...attempt, early: readAhead.take(victim) })),
    }),
    tell: (victims) => metadata.tellRecovering(victims),
    onFatal,
  });
}
