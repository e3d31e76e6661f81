/**
 * This node's heartbeats: they prove to others that it lives, and to itself that it is not fenced. A
 * fence marks the row in the same transaction as its insert, so a refused heartbeat means that this
 * registration is over, and the node stops.
 */
import type { Clock } from "../../lib/clock.ts";
import { type SentAt, sentNow } from "../../lib/clock-reading.ts";
import { fencedNode } from "../../lib/identity/fenced-error.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { SqlStore } from "../../sql/sql-store.ts";
import type { DatabaseClock } from "./database-clock.ts";

/** What a heartbeat tells beside the node being alive. */
export interface HeartbeatFacts {
  readonly appliedIndex: number;
  readonly recovering: RegistrationName | null;
  /** JSON. */
  readonly load: string;
}

export interface HeartbeatSenderOptions {
  readonly registration: RegistrationName;
  readonly store: SqlStore;
  readonly clock: Clock;
  readonly databaseClock: DatabaseClock;
  readonly facts: () => HeartbeatFacts;
  readonly onFatal: (error: unknown) => void;
}

export class HeartbeatSender {
  readonly #options: HeartbeatSenderOptions;
  #counter = 0;
  #lastSuccess: SentAt | null = null;
  #takenSinceMs: number | null = null;

  constructor(options: HeartbeatSenderOptions) {
    this.#options = options;
  }

  /** Of the last heartbeat that was taken; null before the first. */
  get lastSuccess(): SentAt | null {
    return this.#lastSuccess;
  }

  /** Monotonic time since which every heartbeat was taken; null where the last one was not, or none was sent. */
  get takenSinceMs(): number | null {
    return this.#takenSinceMs;
  }

  /** Sends one. Rejects as the database does; a lost answer counts as no success. */
  async send(): Promise<void> {
    const { clock, databaseClock, registration, onFatal } = this.#options;
    const sentAt = sentNow(clock);
    const answer = await this.#beat();
    databaseClock.observe(answer.nowMs, sentAt.monotonicMs);
    this.#takenSinceMs ??= clock.monotonicMs();
    if (answer.refused) {
      // At once: to look up in the log who it was would leave time for another acknowledgement.
      onFatal(fencedNode(registration, null, "the database refuses its heartbeats"));
    } else {
      this.#lastSuccess = sentAt;
    }
  }

  async #beat(): ReturnType<SqlStore["heartbeat"]> {
    const { registration, store, facts } = this.#options;
    this.#counter += 1;
    try {
      return await store.heartbeat({ registration, counter: this.#counter, ...facts() });
    } catch (error) {
      this.#takenSinceMs = null;
      throw error;
    }
  }
}
