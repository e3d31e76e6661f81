/**
 * The first step of a graceful stop. Storing the deadline of a TTL stream takes a command, so thousands of them take seconds. The node
 * does that for its idle streams while it still serves the others.
 */

import { settlesWithin } from "../../lib/clock.ts";
import type { Streams } from "../../services/streams/service/streams.ts";
import type { NodeContext } from "./components.ts";

/** The most that this step adds to a stop. Many platforms kill a process 10 s after SIGTERM. */
const RELEASE_MS_MAX = 5000;
/** Its share of the stop's timeout. The listeners may take half of that, and the upload needs time too. */
const RELEASE_SHARE = 1 / 4;

export interface StopTimes {
  /** How long the node goes on serving in any case. */
  readonly drainMs: number;
  /** The time limit of the stop, from the end of the drain. */
  readonly timeoutMs: number;
}

/** Ends in time even if the database hangs. Never rejects, because a failure only delays expiry. */
export async function releaseIdleStreams({ clock, log, metadata }: NodeContext, streams: Streams, times: StopTimes): Promise<void> {
  const withinMs = times.drainMs + Math.min(RELEASE_MS_MAX, times.timeoutMs * RELEASE_SHARE);
  if (streams.watchedCount === 0 || withinMs < 1) return;
  const untilMs = clock.monotonicMs() + withinMs;
  // A step of the database's clock that went unnoticed would make the deadlines too early.
  const released = metadata
    .readDatabaseClock()
    .then(() => streams.releaseIdle(untilMs))
    .catch((error: unknown) => log.warn("failed to release idle TTL streams before the stop", { error }));
  await settlesWithin(clock, released, withinMs);
}
