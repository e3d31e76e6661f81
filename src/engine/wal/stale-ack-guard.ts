/**
 * Whether the store's confirmation of a segment still counts. It may come so late that another node may have fenced this
 * registration since (the process stood still): then it is held until a segment that was sent behind the doubt is confirmed. That
 * one's number was free, so no tombstone lay below it. A slow store alone must not stop appends: a heartbeat that was taken
 * lately is enough, too.
 */
import type { Clock } from "../../lib/clock.ts";
import { ageMs, type SentAt } from "../../lib/clock-reading.ts";
import { FENCE_DOUBT_MARGIN_MS } from "../../lib/limits.ts";

export interface FenceDoubtOptions {
  readonly clock: Clock;
  /** Others fence this registration no sooner than this from its last heartbeat. @default Infinity: nobody else can */
  readonly fenceableMs?: number;
  /** When the last heartbeat that was taken had been sent; null before the first. @default none ever */
  readonly lastHeartbeat?: () => SentAt | null;
}

export class FenceDoubt {
  readonly #options: FenceDoubtOptions;
  /** Monotonic time at which an answer was found to be too late; null while there is nothing to prove. */
  #sinceMs: number | null = null;

  constructor(options: FenceDoubtOptions) {
    this.#options = options;
  }

  /** Whether a segment that was sent then and is confirmed shows that nobody had fenced this registration lately; no doubt is left then. */
  isEndedBy(sentAt: SentAt): boolean {
    if (!this.#isProof(sentAt)) return false;
    this.#sinceMs = null;
    return true;
  }

  /** False: there is one already. */
  begin(): boolean {
    if (this.#sinceMs !== null) return false;
    this.#sinceMs = this.#options.clock.monotonicMs();
    return true;
  }

  #isProof(sentAt: SentAt): boolean {
    const { clock, fenceableMs = Number.POSITIVE_INFINITY, lastHeartbeat } = this.#options;
    // However long it took.
    if (this.#sinceMs !== null && sentAt.monotonicMs >= this.#sinceMs) return true;
    const doubtfulMs = fenceableMs - FENCE_DOUBT_MARGIN_MS;
    if (ageMs(sentAt, clock) < doubtfulMs) return true;
    const heartbeat = lastHeartbeat?.() ?? null;
    return heartbeat !== null && ageMs(heartbeat, clock) < doubtfulMs;
  }
}
