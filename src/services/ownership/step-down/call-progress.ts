/** Detects calls to the store that fail or hang, from counters alone, so that it costs the calls no clock read and no timer. */

/** Calls hang if some have been pending for this long and none has succeeded. */
const HANG_MS = 1000;

/** The counts are cumulative, except for `pendingCount`. */
export interface CallCounts {
  readonly pendingCount: number;
  readonly successCount: number;
  readonly failureCount: number;
}

export class CallProgress {
  #last: CallCounts = { pendingCount: 0, successCount: 0, failureCount: 0 };
  /** The last sample that showed a success, or before which no call was pending. */
  #progressMs = 0;

  constructor(
    private readonly counts: () => CallCounts,
    private readonly hangMs = HANG_MS,
  ) {}

  /** Takes a sample. Returns true if a call has failed since the previous one, or if the calls hang. */
  hasTrouble(nowMs: number): boolean {
    const [last, current] = [this.#last, { ...this.counts() }];
    this.#last = current;
    if (last.pendingCount === 0 || current.successCount > last.successCount) this.#progressMs = nowMs;
    return current.failureCount > last.failureCount || (current.pendingCount > 0 && nowMs - this.#progressMs >= this.hangMs);
  }
}
