/**
 * Checks the limits that a queue has for each key:
 * - No key gets more deliveries in any period than `keyRateMax`. A job that must run alone does not count if its worker releases it.
 * - No job of a key starts between the response to a pause and the end of that pause, and no later pause shortens it.
 *
 * A worker knows only that its lease was granted between its request and the response. Lease ids are positions in the queue's log, so the
 * lease was also granted after any request that got a lower id. That narrows the time for a receive that has waited.
 */
import type { QueueOptions } from "../scenario/queue-options.ts";
import type { World } from "../world/world.ts";
import type { Delivery } from "./queue-checker.ts";

/** In true times. */
interface Pause {
  readonly key: string;
  readonly confirmedMs: number;
  /** It lasts at least until then. */
  readonly untilMs: number;
}

export class KeyLimitChecker {
  readonly #deliveries: Delivery[] = [];
  #pauses: Pause[] = [];
  /** A request to resume one of these has failed or has had no response, so it may still take effect at any time. */
  readonly #keysInDoubt = new Set<string>();

  constructor(
    private readonly world: World,
    private readonly settings: QueueOptions["settings"],
    private readonly clockErrorMs: () => number,
  ) {}

  sawDelivered(delivery: Delivery): void {
    this.#deliveries.push(delivery);
    if (delivery.sent.key === null) return;
    this.#checkPauses(delivery);
    this.#checkRate(delivery);
  }

  sawPause(key: string, forMs: number, requestedMs: number): void {
    this.world.trace.count("queue pauses a key");
    if (!this.#keysInDoubt.has(key)) this.#pauses.push({ key, confirmedMs: this.world.nowMs, untilMs: requestedMs + forMs });
  }

  noteResumeRequested(key: string): void {
    this.#pauses = this.#pauses.filter((pause) => pause.key !== key);
  }

  noteResumeInDoubt(key: string): void {
    this.#keysInDoubt.add(key);
  }

  #checkPauses(delivery: Delivery): void {
    const { key, label } = delivery.sent;
    const pauses = this.#pauses.filter((pause) => pause.key === key);
    if (pauses.length === 0) return;
    const earliestMs = this.#earliestMsOf(delivery);
    for (const { confirmedMs, untilMs } of pauses) {
      const leftMs = untilMs - delivery.receivedMs;
      const isOutside = earliestMs <= confirmedMs || leftMs <= this.clockErrorMs();
      this.world.check(isOutside, () => `${label} is delivered ${leftMs} ms before the pause of key ${key} ends`);
    }
  }

  #checkRate({ sent: { key }, receivedMs }: Delivery): void {
    const { keyRateMax = null, keyRatePeriodMs = 0 } = this.settings;
    if (keyRateMax === null) return;
    const sinceMs = receivedMs - keyRatePeriodMs + this.clockErrorMs();
    const candidates = this.#deliveries.filter((other) => other.sent.key === key && other.receivedMs > sinceMs);
    const count = candidates.filter((other) => other.countsAgainstRates && this.#earliestMsOf(other) > sinceMs).length;
    if (count === keyRateMax) this.world.trace.count("queue reaches the rate of a key");
    this.world.check(
      count <= keyRateMax,
      () => `key ${key} got ${count} messages within ${keyRatePeriodMs} ms, and the limit is ${keyRateMax}`,
    );
  }

  /** Returns the earliest time at which the lease can have been granted. */
  #earliestMsOf({ leaseId, requestedMs }: Delivery): number {
    const before = this.#deliveries.filter((other) => other.leaseId < leaseId);
    return Math.max(requestedMs, ...before.map((other) => other.requestedMs));
  }
}
