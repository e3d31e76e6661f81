/**
 * Verifies that this node has not been fenced before it sends a response that depends on owning a stream. Either of two kinds
 * of evidence is enough:
 *
 * - An accepted heartbeat. It is valid from when it was sent until one second before the failover timeout, since no peer fences
 *   sooner.
 * - A WAL segment that was sent less than a second ago and is durable along with all earlier ones. A tombstone would have
 *   rejected it, and a peer that writes a tombstone waits 1.5 s before ending this registration. This covers a process that has
 *   just resumed, and keeps reads available during a database outage.
 *
 * With fast failover, a peer may fence this node at any moment, and ends the registration 1.5 s after it saw the last heartbeat. So a
 * heartbeat is valid for only a second, and a WAL segment has no period of validity. A response that has to wait is released by any
 * heartbeat or segment that was sent after the wait began, however long it took: this node was still the owner when it built the response.
 *
 * Ages are measured by whichever local clock advanced more.
 *
 * Two nodes therefore never give conflicting responses at the same time, with two exceptions. One is the interval between the
 * last clock check and the socket write. The other is a virtual machine paused with both clocks frozen: it trusts its last
 * evidence until the remaining validity runs out or its next heartbeat is rejected.
 */

import { FENCE_SAFETY_MARGIN_MS, HEARTBEAT_TRUST_MS, OWNERSHIP_CHECK_VALID_MS } from "../../domain/limits.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { ageMs, type ClockReading, isTakenSince, readClocks } from "../../lib/clock-reading.ts";
import { messageOf, type PicoError, unavailable } from "../../lib/errors.ts";
import type { OwnershipGate } from "../streams/ownership-gate.ts";

/** How long a response waits for evidence that this node is not fenced. */
export const OWNERSHIP_CHECK_WAIT_MS = 5000;

export interface OwnershipCheckOptions {
  readonly clock: Clock;
  /** This registration's failover timeout. Peers wait at least this long after its last heartbeat before fencing it. */
  readonly failoverTimeoutMs: number;
  /** Peers may fence this node sooner, if its process seems to have exited. @default false */
  readonly hasFastFailover?: boolean;
  /** When the last accepted heartbeat was sent, or null before the first. */
  readonly lastHeartbeat: () => ClockReading | null;
  /** When the newest durable segment of this node's WAL was sent. */
  readonly notFencedAt: () => ClockReading;
  /** Writes a WAL segment, shared by concurrent callers, and resolves when it is durable. */
  readonly verifyNotFenced: () => Promise<void>;
}

/** Interval at which to check for a new heartbeat while waiting for the WAL segment. */
const POLL_MS = 100;

export class OwnershipCheck implements OwnershipGate {
  readonly #options: OwnershipCheckOptions;
  readonly #isFast: boolean;
  readonly #heartbeatValidMs: number;
  readonly #waitMs: number;

  constructor(options: OwnershipCheckOptions) {
    const usualValidMs = options.failoverTimeoutMs - FENCE_SAFETY_MARGIN_MS;
    this.#options = options;
    this.#isFast = options.hasFastFailover === true;
    this.#heartbeatValidMs = this.#isFast ? HEARTBEAT_TRUST_MS : usualValidMs;
    // The wait makes up for the shorter validity, so that a response outlasts the same outage of the database either way.
    this.#waitMs = OWNERSHIP_CHECK_WAIT_MS + usualValidMs - this.#heartbeatValidMs;
  }

  get isOpen(): boolean {
    const { clock, lastHeartbeat, notFencedAt } = this.#options;
    const heartbeat = lastHeartbeat();
    if (heartbeat !== null && ageMs(heartbeat, clock) < this.#heartbeatValidMs) return true;
    return !this.#isFast && ageMs(notFencedAt(), clock) < OWNERSHIP_CHECK_VALID_MS;
  }

  async whenOpen(): Promise<void> {
    const { clock } = this.#options;
    const began = readClocks(clock);
    while (!this.isOpen && !this.#isVerifiedSince(began)) {
      const leftMs = began.monotonicMs + this.#waitMs - clock.monotonicMs();
      if (leftMs <= 0) throw unverifiedError("neither the database nor the write-ahead log responded in time");
      await this.#probeWal(Math.min(leftMs, POLL_MS));
    }
  }

  #isVerifiedSince(began: ClockReading): boolean {
    if (!this.#isFast) return false;
    const { lastHeartbeat, notFencedAt } = this.#options;
    const heartbeat = lastHeartbeat();
    return (heartbeat !== null && isTakenSince(heartbeat, began)) || isTakenSince(notFencedAt(), began);
  }

  /** Resolves when the WAL segment is durable, or after `waitMs`. */
  async #probeWal(waitMs: number): Promise<void> {
    const { clock, verifyNotFenced } = this.#options;
    try {
      const write = verifyNotFenced();
      if (await settlesWithin(clock, write, waitMs)) await write;
    } catch (error) {
      throw unverifiedError(messageOf(error), error);
    }
  }
}

function unverifiedError(reason: string, cause?: unknown): PicoError {
  return unavailable(`cannot verify that this node still owns the stream: ${reason}`, { cause });
}
