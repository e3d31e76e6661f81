/**
 * The shared secret with which the nodes of a cluster authenticate each other. It is read from the database at startup, or created
 * there. A database that cannot be written, for example on a full disk, does not block startup. Until the secret is loaded, this
 * node neither forwards requests nor trusts forwarded ones.
 */

import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../domain/limits.ts";
import { CLUSTER_SECRET_BYTES, type SqlStore } from "../io/sql/sql-store.ts";
import { backoffMs } from "../lib/async/backoff.ts";
import { type Clock, sleep } from "../lib/clock.ts";
import { type Random, randomHex } from "../lib/random.ts";
import type { Logger } from "../lib/telemetry/log.ts";

export interface ClusterSecretDeps {
  readonly sql: Pick<SqlStore, "clusterSecret">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Pick<Logger, "warn">;
  /** Aborting ends the retries. */
  readonly stopping: AbortSignal;
}

export class ClusterSecret {
  #value: string | null = null;

  constructor(private readonly deps: ClusterSecretDeps) {}

  /** Null until the secret has been loaded. */
  get value(): string | null {
    return this.#value;
  }

  /** Resolves after the first attempt. If that fails, retries continue in the background. */
  async load(): Promise<void> {
    const error = await this.#attempt();
    if (error === null) return;
    this.deps.log.warn("cluster secret unavailable; request forwarding is off until it loads", { error });
    void this.#retry();
  }

  async #retry(): Promise<void> {
    const { clock, random, stopping } = this.deps;
    for (let attempt = 1; ; attempt++) {
      await sleep(clock, backoffMs(random, attempt, START_RETRY_MS_MIN, START_RETRY_MS_MAX), stopping);
      if (stopping.aborted || (await this.#attempt()) === null) return;
    }
  }

  /** Returns the error, or null on success. */
  async #attempt(): Promise<unknown> {
    const { sql, random } = this.deps;
    try {
      this.#value = await sql.clusterSecret(randomHex(random, CLUSTER_SECRET_BYTES));
      return null;
    } catch (error) {
      return error;
    }
  }
}
