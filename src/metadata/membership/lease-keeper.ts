/**
 * The maintenance lease: taken when free, renewed by its holder. The database's clock decides when it
 * expires. The holder trusts it for one TTL from before the last successful call was sent, by whichever of its clocks moved more:
 * that ends no later than the row does, also where the machine slept. It brings liveness only: whatever its holder proposes has a
 * precondition.
 */
import type { Clock } from "../../lib/clock.ts";
import { ageMs, NEVER_SENT, sentNow } from "../../lib/clock-reading.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { Lease, SqlStore } from "../../sql/sql-store.ts";
import { LEASE_TTL_MS } from "./limits.ts";

export interface LeaseKeeperOptions {
  readonly registration: RegistrationName;
  readonly store: SqlStore;
  readonly clock: Clock;
}

export class LeaseKeeper {
  readonly #options: LeaseKeeperOptions;
  /** When the call that took or renewed it had been sent. */
  #renewedAt = NEVER_SENT;
  #lease: Lease | null = null;
  #isReleased = false;

  constructor(options: LeaseKeeperOptions) {
    this.#options = options;
  }

  /** Whether maintenance may go on now. Ask before each step of it (FAULTS O6). */
  get isHeld(): boolean {
    return !this.#isReleased && ageMs(this.#renewedAt, this.#options.clock) < LEASE_TTL_MS;
  }

  /** As last seen, this node's or another's; null before the first look. */
  get lease(): Lease | null {
    return this.#lease;
  }

  /** The present term, as a condition for what is done in its name: true until the lease is lost, also where it comes back behind another holder. */
  claim(): () => boolean {
    const term = this.#lease?.term;
    return () => this.isHeld && this.#lease?.term === term;
  }

  /** Takes or renews it. Rejects as the database does; what was held then runs out by itself. */
  async renew(): Promise<void> {
    if (this.#isReleased) return;
    const { registration, store, clock } = this.#options;
    const sentAt = sentNow(clock);
    const lease = await store.acquireLease(registration, LEASE_TTL_MS);
    this.#lease = lease;
    this.#renewedAt = lease.held ? sentAt : NEVER_SENT;
  }

  /** Gives it up for good, so that another node need not wait for its expiry. */
  async release(): Promise<void> {
    this.#isReleased = true;
    await this.#options.store.releaseLease(this.#options.registration);
  }
}
