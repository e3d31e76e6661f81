/**
 * How long the heartbeat counter of another registration has stood still, as a series of looks tells. Pure: the looks
 * bring the time.
 *
 * What keeps a living node from its heartbeats must not count against it (as in `predecessor-monitor.ts`):
 * - A database that takes no writes. Only time in which each of our own heartbeats was taken counts.
 * - A database that is slow or stalls, and a pause of the whole host or of this process. Either makes a look slow, which
 *   begins the watch anew. A standstill means something only if it is twice as long as any look in it: heartbeats take as
 *   long as looks do, and one of them comes in that time. So a database that is slow all the time does not begin the watch
 *   anew for ever.
 */
import { HEARTBEAT_INTERVAL_MS, PREDECESSOR_WATCH_MS_MAX } from "./limits.ts";

export interface Sighting {
  /** 0: no heartbeat yet. */
  readonly counter: number;
  /** Monotonic time of the look that saw this counter first. */
  readonly movedMs: number;
  /** Monotonic time since which the standstill counts. */
  readonly sinceMs: number;
  /** As of the last look: it has certainly not moved for this long, while nothing kept us from seeing it. */
  readonly stillMs: number;
  /** A standstill of this length means that the node is silent. */
  readonly neededMs: number;
}

export interface Look {
  readonly counter: number;
  /** Failover limit of the registration. */
  readonly limitMs: number;
  /** Monotonic times before the question and behind its answer. */
  readonly sentMs: number;
  readonly answeredMs: number;
  /** From the end of the look before to the end of this one. */
  readonly gapMs: number;
  /** Since when our own heartbeats were all taken, and when the last of them had been sent; null: the last one was not. */
  readonly own: { readonly takenSinceMs: number; readonly lastSentMs: number } | null;
}

/** A standstill is at least so many looks long. */
const LOOKS_WATCHED = 2;

export function sight(before: Sighting | null, look: Look): Sighting {
  const { counter, limitMs, sentMs, answeredMs, gapMs, own } = look;
  if (before === null || before.counter !== counter) {
    return { counter, movedMs: answeredMs, sinceMs: answeredMs, stillMs: 0, neededMs: limitMs };
  }
  if (gapMs * LOOKS_WATCHED > before.neededMs) {
    const neededMs = Math.min(Math.max(limitMs, PREDECESSOR_WATCH_MS_MAX), gapMs * LOOKS_WATCHED);
    return { ...before, sinceMs: answeredMs, stillMs: 0, neededMs: Math.max(before.neededMs, neededMs) };
  }
  // One that has no answer for long is no success either.
  const isBeating = own !== null && sentMs - own.lastSentMs <= HEARTBEAT_INTERVAL_MS + limitMs / 2;
  if (!isBeating) return { ...before, sinceMs: answeredMs, stillMs: 0 };
  const sinceMs = Math.max(before.sinceMs, own.takenSinceMs);
  return { ...before, sinceMs, stillMs: Math.max(0, sentMs - sinceMs) };
}

export function isSilent({ stillMs, neededMs }: Sighting): boolean {
  return stillMs >= neededMs;
}
