/**
 * Failure detector: tracks how long a peer's heartbeat counter has been unchanged. Pure; each poll supplies its timestamps.
 *
 * As in `predecessor-monitor.ts`, conditions that stop a healthy node from sending heartbeats must not count against it:
 * - The database rejects writes. Only time during which all of this node's own heartbeats succeeded is counted.
 * - The database is slow or stalled, or the host or process is paused. This makes a poll slow, which restarts the measurement.
 *   A stall is significant only if it lasts twice as long as any poll within it: heartbeats take as long as polls, so one would
 *   have arrived. The threshold grows accordingly, so a consistently slow database cannot restart the measurement forever.
 */
import { HEARTBEAT_INTERVAL_MS, PREDECESSOR_WATCH_MS_MAX } from "./limits.ts";

export interface HeartbeatObservation {
  /** 0 before the first heartbeat. */
  readonly counter: number;
  /** Monotonic time of the poll that first saw this counter value. */
  readonly changedMs: number;
  /** Monotonic time from which the stall is measured. */
  readonly sinceMs: number;
  /** How long the counter had been unchanged at the last poll, counting only time in which a change could have been seen. */
  readonly stalledMs: number;
  /** The stall duration at which the node is considered silent. */
  readonly thresholdMs: number;
}

export interface HeartbeatPoll {
  readonly counter: number;
  /** The registration's failover timeout. */
  readonly limitMs: number;
  /** Monotonic times just before and just after the query. */
  readonly sentMs: number;
  readonly receivedMs: number;
  /** Time from the end of the previous poll to the end of this one. */
  readonly gapMs: number;
  /** Since when all of this node's own heartbeats have succeeded, and when the last was sent. Null if the last one failed. */
  readonly own: { readonly succeededSinceMs: number; readonly lastSentMs: number } | null;
}

/** A stall must last at least this many poll intervals. */
const STALL_POLLS_MIN = 2;

export function observe(before: HeartbeatObservation | null, poll: HeartbeatPoll): HeartbeatObservation {
  const { counter, limitMs, sentMs, receivedMs, gapMs, own } = poll;
  if (before === null || before.counter !== counter) {
    return { counter, changedMs: receivedMs, sinceMs: receivedMs, stalledMs: 0, thresholdMs: limitMs };
  }
  if (gapMs * STALL_POLLS_MIN > before.thresholdMs) {
    const thresholdMs = Math.min(Math.max(limitMs, PREDECESSOR_WATCH_MS_MAX), gapMs * STALL_POLLS_MIN);
    return { ...before, sinceMs: receivedMs, stalledMs: 0, thresholdMs: Math.max(before.thresholdMs, thresholdMs) };
  }
  // A heartbeat that has been pending for a long time does not count as a success either.
  const isBeating = own !== null && sentMs - own.lastSentMs <= HEARTBEAT_INTERVAL_MS + limitMs / 2;
  if (!isBeating) return { ...before, sinceMs: receivedMs, stalledMs: 0 };
  const sinceMs = Math.max(before.sinceMs, own.succeededSinceMs);
  return { ...before, sinceMs, stalledMs: Math.max(0, sentMs - sinceMs) };
}

export function isSilent({ stalledMs, thresholdMs }: HeartbeatObservation): boolean {
  return stalledMs >= thresholdMs;
}
