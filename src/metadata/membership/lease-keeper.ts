/**
 * Acquires and renews the maintenance lease. The database clock decides when the lease expires. The holder relies on it for one
 * TTL from when the last successful call was sent, measured by whichever local clock advanced more. That period never outlasts
 * the lease row, even if the machine was suspended.
 *
 * The lease provides only liveness, not safety: every command that the holder proposes has a precondition.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { Lease, SqlStore } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import { ageMs, NEVER_SENT, readClocks } from "../../lib/clock-reading.ts";
import { LEASE_TTL_MS } from "./limits.ts";

export interface LeaseKeeperOptions {
  readonly registration: RegistrationName;
  readonly store: SqlStore;
  readonly clock: Clock;
}

export class LeaseKeeper {
  readonly #options: LeaseKeeperOptions;
  /** When the call that acquired or renewed the lease was sent. */
  #renewedAt = NEVER_SENT;
  #lease: Lease | null = null;
  #isReleased = false;

  constructor(options: LeaseKeeperOptions) {
    this.#options = options;
  }

  /** Whether maintenance may run now. Check before each step, because the lease can be lost at any time. */
  get isHeld(): boolean {
    return !this.#isReleased && ageMs(this.#renewedAt, this.#options.clock) < LEASE_TTL_MS;
  }

  /** The lease as last read, whichever node holds it. Null before the first read. */
  get lease(): Lease | null {
    return this.#lease;
  }

  /** Returns a check that is true during the current term. It stays false if the lease is regained after another node held it. */
  claim(): () => boolean {
    const term = this.#lease?.term;
    return () => this.isHeld && this.#lease?.term === term;
  }

  /** Acquires or renews the lease. Propagates database errors, in which case a held lease simply expires. */
  async renew(): Promise<void> {
    if (this.#isReleased) return;
    const { registration, store, clock } = this.#options;
    const sentAt = readClocks(clock);
    const lease = await store.acquireLease(registration, LEASE_TTL_MS);
    this.#lease = lease;
    this.#renewedAt = lease.held ? sentAt : NEVER_SENT;
  }

  /** Releases the lease permanently, so that another node does not have to wait for it to expire. */
  async release(): Promise<void> {
    this.#isReleased = true;
    await this.#options.store.releaseLease(this.#options.registration);
  }
}
