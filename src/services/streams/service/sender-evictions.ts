/** Warns if a stream has so many displaced senders (`displaced-senders.ts`) that it forgets some while they may still retry. */
import { DISPLACED_SENDERS_MAX } from "../../../domain/limits.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { StreamSession } from "../sessions/session.ts";

/** For each stream. */
const WARNING_INTERVAL_MS = 10 * 60_000;
const WARNING =
  "a queue's source has too many new senders to remember, so a late retry may store its jobs twice; reuse clients, add partitions, or give the jobs ids";

export class SenderEvictionLog {
  /** `forgotten` counts the senders since the last warning. */
  readonly #tallies = new WeakMap<StreamSession, { forgotten: number; quietUntilMs: number }>();

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
  ) {}

  /** Call it after each append. */
  check(session: StreamSession): void {
    const count = session.tail.takeEvictedSenderCount();
    if (count === 0) return;
    const nowMs = this.clock.monotonicMs();
    const tally = this.#tallies.get(session) ?? { forgotten: 0, quietUntilMs: nowMs };
    tally.forgotten += count;
    if (nowMs < tally.quietUntilMs) return;
    this.log.warn(WARNING, { stream: session.entry.name, forgotten: tally.forgotten, limit: DISPLACED_SENDERS_MAX });
    this.#tallies.set(session, { forgotten: 0, quietUntilMs: nowMs + WARNING_INTERVAL_MS });
  }
}
