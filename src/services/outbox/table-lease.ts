/**
 * Keeps a second cluster, such as a restored copy, from taking a share of the rows. The state's epoch is the database's time of the
 * last change, so it serves as a lease: the relay that wrote it keeps raising it, and any other waits until it stops.
 *
 * It only decides who works. That no row is lost or doubled depends on the conditional changes alone.
 */
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";

export const LEASE_MS = 3000;
export const LEASE_RENEWAL_MS = 1000;
/** Longer than two nodes of one cluster both take themselves for its lease holder. */
export const LEASE_PATIENCE_MS = 15_000;

const RIVAL_REMEDY = "stop the other cluster, or restart it without --outbox; each outbox belongs to one cluster";

export class TableLease {
  #writtenEpoch: number | null = null;
  /** The epoch of a change that has had no response, and so may have been applied. */
  #attemptedEpoch: number | null = null;
  /** These times are on the monotonic clock. */
  #renewAtMs = Number.NEGATIVE_INFINITY;
  #foreign: { readonly epoch: number; readonly firstSeenAtMs: number } | null = null;
  #waitingSinceMs: number | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly leaseMs: number,
  ) {}

  get msUntilRenewal(): number {
    return Math.max(0, this.#renewAtMs - this.clock.monotonicMs());
  }

  /** Returns whether this relay may work on a state with this epoch, which was read at the database's time `nowUs`. */
  admits(epoch: number, nowUs: number): boolean {
    if (epoch === this.#attemptedEpoch) this.#writtenEpoch = epoch;
    if (epoch === this.#writtenEpoch) {
      this.endWait();
      return true;
    }
    const nowMs = this.clock.monotonicMs();
    if (this.#foreign?.epoch !== epoch) this.#foreign = { epoch, firstSeenAtMs: nowMs };
    // After a step of the database's clock the epoch may be in the future. Then only its standing still shows that nobody works.
    const ageMs = Math.max((nowUs - epoch) / 1000, nowMs - this.#foreign.firstSeenAtMs);
    if (ageMs >= this.leaseMs) return true;
    this.#waitingSinceMs ??= nowMs;
    return false;
  }

  /** Throws `database_failed` if another relay has kept this one waiting for long. */
  checkPatience(location: string): void {
    if (this.#waitingSinceMs === null || this.clock.monotonicMs() - this.#waitingSinceMs < LEASE_PATIENCE_MS) return;
    const problem = `another cluster, or a restored copy of this one, is relaying the outbox in ${location} and gets its rows`;
    throw new PicoError("database_failed", `${problem}; ${RIVAL_REMEDY}`, { remedy: RIVAL_REMEDY });
  }

  endWait(): void {
    this.#waitingSinceMs = null;
  }

  /** Runs a change to this epoch, and returns whether it was applied. */
  async write(epoch: number, change: () => Promise<boolean>): Promise<boolean> {
    const startedMs = this.clock.monotonicMs();
    this.#attemptedEpoch = epoch;
    const isApplied = await change();
    this.#attemptedEpoch = null;
    if (!isApplied) return false;
    this.#writtenEpoch = epoch;
    this.#renewAtMs = startedMs + LEASE_RENEWAL_MS;
    this.endWait();
    return true;
  }
}
