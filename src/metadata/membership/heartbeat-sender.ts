/**
 * Sends this node's heartbeats. They show peers that the node is alive, and show the node that it is not fenced. A fence marks
 * the heartbeat row in the transaction that inserts the command, so a rejected heartbeat means that this registration is fenced
 * and the node must stop.
 */

import { fencedError } from "../../domain/identity/fenced-error.ts";
import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import { type ClockReading, readClocks } from "../../lib/clock-reading.ts";
import type { DatabaseClock } from "./database-clock.ts";

/** The data that a heartbeat carries in addition to its counter. */
export interface HeartbeatInfo {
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
  readonly info: () => HeartbeatInfo;
  readonly onFatal: (error: unknown) => void;
}

export class HeartbeatSender {
  readonly #options: HeartbeatSenderOptions;
  #counter = 0;
  #lastSuccess: ClockReading | null = null;
  #succeededSinceMs: number | null = null;

  constructor(options: HeartbeatSenderOptions) {
    this.#options = options;
  }

  /** When the last accepted heartbeat was sent, or null before the first. */
  get lastSuccess(): ClockReading | null {
    return this.#lastSuccess;
  }

  /** Monotonic time since which every heartbeat has succeeded. Null if the last one failed or none was sent. */
  get succeededSinceMs(): number | null {
    return this.#succeededSinceMs;
  }

  /** Sends one heartbeat. Propagates database errors; an unknown outcome counts as a failure. */
  async send(): Promise<void> {
    const { clock, databaseClock, registration, onFatal } = this.#options;
    const sentAt = readClocks(clock);
    const result = await this.#beat();
    databaseClock.observe(result.nowMs, sentAt.monotonicMs);
    this.#succeededSinceMs ??= clock.monotonicMs();
    if (result.refused) {
      // Stop immediately. Reading the log to find out who fenced this node would leave time for another acknowledgement.
      onFatal(fencedError(registration, null, "the database rejected its heartbeat"));
    } else {
      this.#lastSuccess = sentAt;
    }
  }

  async #beat(): ReturnType<SqlStore["heartbeat"]> {
    const { registration, store, info } = this.#options;
    this.#counter += 1;
    try {
      return await store.heartbeat({ registration, counter: this.#counter, ...info() });
    } catch (error) {
      this.#succeededSinceMs = null;
      throw error;
    }
  }
}
