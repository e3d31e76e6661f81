/** Lets live reads wait in their streams' sessions, and limits how many wait on one node. */

import { WAITERS_MAX } from "../../../domain/limits.ts";
import type { Clock } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { Waiter, WaitOutcome } from "../stream-service.ts";
import type { SessionAccess } from "./session-access.ts";

const WARNING_INTERVAL_MS = 60_000;

export interface LiveWaitsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly table: SessionTable;
  readonly access: SessionAccess;
}

export class LiveWaits {
  #count = 0;
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: LiveWaitsDeps) {}

  get count(): number {
    return this.#count;
  }

  async wait(streamId: number, offset: number, timeoutMs: number, signal: AbortSignal | null): Promise<WaitOutcome> {
    const { access, table, metadata, clock } = this.deps;
    if (access.isAbandoned) return "moved";
    const session = table.byId(streamId) ?? (await this.#reopened(streamId));
    if (session === null) return metadata.view.streamById(streamId)?.isDeleted === false ? "moved" : "deleted";
    // The node may have been abandoned while the session was opening, and nothing would wake a waiter that is added now.
    if (access.isAbandoned) return "moved";
    const outcome = session.outcomeAt({ offset });
    if (outcome !== null) return outcome;
    this.#countWaiter();
    return session.waiters.wait(offset, timeoutMs, signal, clock);
  }

  park(streamId: number, waiter: Waiter): boolean {
    const session = this.deps.access.isAbandoned ? undefined : this.deps.table.byId(streamId);
    if (session === undefined || session.outcomeAt(waiter) !== null) return false;
    this.#countWaiter();
    session.waiters.add(waiter);
    return true;
  }

  unpark(streamId: number, waiter: Waiter): void {
    this.deps.table.byId(streamId)?.waiters.remove(waiter);
  }

  noteEnded(session: StreamSession): void {
    this.#count -= 1;
    session.lastUsedMs = this.deps.clock.monotonicMs();
  }

  #countWaiter(): void {
    const { clock, log } = this.deps;
    if (this.#count >= WAITERS_MAX) {
      if (clock.monotonicMs() - this.#warnedMs >= WARNING_INTERVAL_MS) {
        this.#warnedMs = clock.monotonicMs();
        log.warn("refused a live read, because too many are waiting; spread the streams over more nodes", { limit: WAITERS_MAX });
      }
      throw unavailable(`this node has reached its limit of ${WAITERS_MAX} waiting live reads`);
    }
    this.#count += 1;
  }

  /** Reopens a stream whose session was dropped after the reader got its last page. */
  async #reopened(streamId: number): Promise<StreamSession | null> {
    const entry = this.deps.metadata.view.streamById(streamId);
    if (entry === null || entry.isDeleted) return null;
    const session = await this.deps.table.ready(entry.name);
    return session.streamId === streamId ? session : null;
  }
}
