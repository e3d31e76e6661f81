/** Keeps one subscription from its next attempt for a while, after a failure or an announcement. */
import { exponentialDelayMs } from "../../../lib/async/backoff.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { DeliveryFailure } from "../subscription-service.ts";

const RETRY_MS_MIN = 1000;
const RETRY_MS_MAX = 60_000;
const RETRY_JITTER = 0.2;
const RETRY_AFTER_MS_MAX = 3_600_000;
const ANNOUNCE_INTERVAL_MS_MAX = 3_600_000;

export class RetryTimer {
  #timer: Timer | null = null;
  /** How often the current wake has been announced in vain. */
  #unclaimedCount = 0;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random },
    private readonly onDue: () => void,
  ) {}

  get isWaiting(): boolean {
    return this.#timer !== null;
  }

  /** Waits after the `count`th failure in a row, and returns that failure. `retryAfterMs` is the delay that the webhook asked for. */
  backOff(message: string, count: number, retryAfterMs = 0): DeliveryFailure {
    const { clock, random } = this.deps;
    const requestedDelayMs = Math.min(retryAfterMs, RETRY_AFTER_MS_MAX);
    const jitter = 1 + RETRY_JITTER * (2 * random.fraction() - 1);
    const delayMs = Math.max(requestedDelayMs, Math.round(exponentialDelayMs(count, RETRY_MS_MIN, RETRY_MS_MAX) * jitter));
    this.#wait(delayMs);
    return { count, message, retryAtMs: clock.nowMs() + delayMs, ...(requestedDelayMs > 0 ? { requestedDelayMs } : {}) };
  }

  /** Waits for the rest of the delay of a failure that a load has found. */
  resume(failure: DeliveryFailure): void {
    // The wall clock may have stepped, or be another node's.
    const delayMsMax = Math.max(RETRY_MS_MAX * (1 + RETRY_JITTER), failure.requestedDelayMs ?? 0);
    this.#wait(Math.min(failure.retryAtMs - this.deps.clock.nowMs(), delayMsMax));
  }

  /**
   * The event may have been trimmed, or its reader may have failed, so an unclaimed wake is announced again, ever more rarely. Returns
   * the time until then.
   */
  awaitClaim(leaseTtlMs: number): number {
    this.#unclaimedCount += 1;
    const delayMs = exponentialDelayMs(this.#unclaimedCount, leaseTtlMs, ANNOUNCE_INTERVAL_MS_MAX);
    this.#wait(delayMs);
    return delayMs;
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Call it when a wake has ended. */
  reset(): void {
    this.cancel();
    this.#unclaimedCount = 0;
  }

  #wait(delayMs: number): void {
    this.cancel();
    this.#timer = this.deps.clock.schedule(Math.max(1, delayMs), () => {
      this.#timer = null;
      this.onDue();
    });
  }
}
