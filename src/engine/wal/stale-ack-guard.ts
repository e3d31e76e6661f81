/**
 * Decides whether the store's confirmation of a segment is recent enough to acknowledge.
 *
 * A confirmation can arrive so late, for example after a process pause, that another node may have fenced this
 * registration. The acks are then held until a segment sent after that moment is confirmed: its number was free, so no
 * tombstone precedes it. A slow store alone must not stop appends, so a recently accepted heartbeat is also sufficient.
 */

import { FENCE_SAFETY_MARGIN_MS } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import { ageMs, type ClockReading } from "../../lib/clock-reading.ts";

export interface StaleAckGuardOptions {
  readonly clock: Clock;
  /** Minimum time from the last heartbeat until another node can fence this registration. @default Infinity (no other node can) */
  readonly fenceableMs?: number;
  /** Returns the send time of the last accepted heartbeat, or null before the first. @default no heartbeats */
  readonly lastHeartbeat?: () => ClockReading | null;
}

export class StaleAckGuard {
  readonly #options: StaleAckGuardOptions;
  /** Monotonic time at which a confirmation was found to be stale. Null while no acks are held. */
  #heldSinceMs: number | null = null;

  constructor(options: StaleAckGuardOptions) {
    this.#options = options;
  }

  /** Whether confirmation of a segment sent at `sentAt` shows that this registration was recently unfenced. If so, ends the hold. */
  tryRelease(sentAt: ClockReading): boolean {
    if (!this.#isFresh(sentAt)) return false;
    this.#heldSinceMs = null;
    return true;
  }

  /** Starts holding acks. Returns false if they are already held. */
  hold(): boolean {
    if (this.#heldSinceMs !== null) return false;
    this.#heldSinceMs = this.#options.clock.monotonicMs();
    return true;
  }

  #isFresh(sentAt: ClockReading): boolean {
    const { clock, fenceableMs = Number.POSITIVE_INFINITY, lastHeartbeat } = this.#options;
    // A segment sent after the hold began counts however long it took.
    if (this.#heldSinceMs !== null && sentAt.monotonicMs >= this.#heldSinceMs) return true;
    const staleAfterMs = fenceableMs - FENCE_SAFETY_MARGIN_MS;
    if (ageMs(sentAt, clock) < staleAfterMs) return true;
    const heartbeat = lastHeartbeat?.() ?? null;
    return heartbeat !== null && ageMs(heartbeat, clock) < staleAfterMs;
  }
}
