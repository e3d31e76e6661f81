/**
 * A token bucket that holds one second's worth and may be overdrawn. So a request of any size can pass, and later ones wait until it is
 * paid for. Times are monotonic.
 */
export class TokenBucket {
  #balance: number;
  #atMs = Number.NEGATIVE_INFINITY;

  constructor(readonly perSecond: number) {
    this.#balance = perSecond;
  }

  /** Returns the time until the balance is at least `balance`, or 0 if it is already. */
  waitMs(balance: number, nowMs: number): number {
    this.#refill(nowMs);
    return Math.max(0, ((balance - this.#balance) * 1000) / this.perSecond);
  }

  /** A negative count gives back. */
  take(count: number, nowMs: number): void {
    this.#refill(nowMs);
    this.#balance -= count;
  }

  #refill(nowMs: number): void {
    this.#balance = Math.min(this.perSecond, this.#balance + ((nowMs - this.#atMs) * this.perSecond) / 1000);
    this.#atMs = nowMs;
  }
}
