/**
 * Monitors the registration that a starting node will replace, if no lock shows that its process is dead. The only evidence
 * then is a heartbeat counter that stays unchanged for the failover timeout. The new registration is conditional on that
 * counter, so a process that wakes up in between is not replaced.
 *
 * With fast failover, a second is enough if this process has bound the predecessor's address, and no database connection holds the
 * predecessor's presence.
 *
 * Conditions that stop a healthy process from sending heartbeats must not count against it:
 * - The database rejects writes. Each poll therefore writes before it reads, as a heartbeat would, and a failed poll ends the
 *   wait.
 * - The database is slow or stalled, or the host is paused. This makes a poll slow, which restarts the wait and extends it to
 *   four times that poll's duration. A live process sends several heartbeats in that time, and a consistently slow database
 *   cannot restart the wait forever.
 */

import { formatRegistration, sameRegistration } from "../../domain/identity/registration.ts";
import { HEARTBEAT_TRUST_MS } from "../../domain/limits.ts";
import type { Heartbeat, Presence, SqlStore } from "../../io/sql/sql-store.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Addresses } from "../commands/command.ts";
import type { RegistrationEntry } from "../state/entries.ts";
import { decodeLoad } from "./heartbeat-payload.ts";
import { PREDECESSOR_POLL_MS, PREDECESSOR_WATCH_MS_MAX } from "./limits.ts";

export interface PredecessorMonitorDeps {
  readonly sql: Pick<SqlStore, "checkWrites" | "readHeartbeats">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly signal: AbortSignal;
  /** Given if this process has bound the predecessor's address. @default only the timeout counts */
  readonly presence?: Pick<Presence, "isHeld"> | undefined;
}

/** After a slow poll, the wait is this many times the poll's duration. */
const SLOW_POLL_MULTIPLIER = 4;

/**
 * Waits until the predecessor's heartbeat has stalled, and returns its counter (0 if it never sent a heartbeat).
 *
 * Throws `locked`, with the predecessor's address, if the counter advances. Throws `unavailable` if the database fails (which
 * stalls every counter), if another node ends the registration meanwhile, or if `signal` aborts.
 */
export async function awaitHeartbeatStall(victim: RegistrationEntry, deps: PredecessorMonitorDeps): Promise<number> {
  const { sql, clock, log, signal, presence } = deps;
  const first = await pollHeartbeat(victim, sql);
  const counter = first?.counter ?? 0;
  const presenceKey = decodeLoad(first?.load ?? "").presence;
  let thresholdMs = victim.failoverTimeoutMs;
  let sinceMs = clock.monotonicMs();
  let polledMs = sinceMs;
  for (let stalledMs = 0; stalledMs < thresholdMs; ) {
    await sleep(clock, PREDECESSOR_POLL_MS, signal);
    if (signal.aborted) throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
    const sentMs = clock.monotonicMs();
    const beat = await pollHeartbeat(victim, sql);
    const current = beat?.counter ?? 0;
    if (current > counter) throw predecessorAliveError(victim);
    // The row is deleted once the registration has ended. The view will show that.
    if (current < counter) throw unavailable(`another node has recovered ${formatRegistration(victim.name)} in the meantime`);
    const pollMs = clock.monotonicMs() - polledMs;
    polledMs += pollMs;
    stalledMs = sentMs - sinceMs;
    if (pollMs <= thresholdMs / 2) {
      if (presenceKey === null) continue;
      // A peer has noticed the exit first, and its fence makes the counter final.
      if (beat?.isMarked === true) break;
      if (stalledMs >= HEARTBEAT_TRUST_MS && (await isAbsent(presence, presenceKey))) break;
      continue;
    }
    sinceMs = polledMs;
    stalledMs = 0;
    thresholdMs = Math.max(thresholdMs, Math.min(PREDECESSOR_WATCH_MS_MAX, pollMs * SLOW_POLL_MULTIPLIER));
    log.warn("slow database or paused process; restarting the check for another process with this node id", {
      registration: formatRegistration(victim.name),
      lookMs: Math.round(pollMs),
      waitMs: Math.round(thresholdMs),
    });
  }
  return counter;
}

/** A failed check says nothing, and the next poll reports a database that is down. */
async function isAbsent(presence: PredecessorMonitorDeps["presence"], key: number): Promise<boolean> {
  return presence !== undefined && !(await presence.isHeld(key).catch(() => true));
}

/** The address that shows whether a node's process is running, or null if it has none. */
export function probeAddressOf({ pico, durableStreams, admin }: Addresses): string | null {
  return pico ?? durableStreams ?? admin;
}

/** Reads the heartbeat right after checking that the database accepts writes. */
async function pollHeartbeat(victim: RegistrationEntry, sql: PredecessorMonitorDeps["sql"]): Promise<Heartbeat | undefined> {
  try {
    await sql.checkWrites();
    const beats = await sql.readHeartbeats();
    return beats.find(({ registration }) => sameRegistration(registration, victim.name));
  } catch (error) {
    if (!isPicoError(error, "database_failed") && !isPicoError(error, "unknown_outcome")) throw error;
    const reason = `cannot determine whether ${formatRegistration(victim.name)} is alive until the database accepts writes: ${messageOf(error)}`;
    throw new PicoError("unavailable", reason, { retryAfterSeconds: 1 }, error);
  }
}

export function predecessorAliveError({ name, addresses }: RegistrationEntry): PicoError {
  const address = addresses.admin ?? addresses.pico ?? addresses.durableStreams;
  const where = address === null ? "" : ` at ${address}`;
  return new PicoError(
    "locked",
    `node ${name.nodeId} is alive${where} (${formatRegistration(name)} sends heartbeats): stop it first, or give this node another --node-id`,
    { nodeId: name.nodeId, address, isStartup: true },
  );
}
