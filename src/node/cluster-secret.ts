/**
 * The secret by which the nodes of a cluster know each other, as far as this node knows it: read from the database at the
 * start, or made there. A database that cannot be written, as on a full disk, keeps no node from starting; until it can,
 * nothing is passed on and nothing that others pass on is believed.
 */
import { backOffMs } from "../lib/async/backoff.ts";
import { type Clock, sleep } from "../lib/clock.ts";
import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../lib/limits.ts";
import { type Random, randomHex } from "../lib/random.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { SqlStore } from "../sql/sql-store.ts";

/** By which the nodes of a cluster know each other. */
const CLUSTER_SECRET_BYTES = 32;

export interface ClusterSecretParts {
  readonly sql: Pick<SqlStore, "clusterSecret">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Pick<Logger, "warn">;
  /** Ends the attempts. */
  readonly stopping: AbortSignal;
}

export class ClusterSecret {
  #value: string | null = null;

  constructor(private readonly parts: ClusterSecretParts) {}

  /** Null: not known yet. */
  get value(): string | null {
    return this.#value;
  }

  /** Resolves behind the first attempt; others follow until one succeeds. */
  async load(): Promise<void> {
    const error = await this.#attempt();
    if (error === null) return;
    this.parts.log.warn("the cluster's secret cannot be had yet; until it can, requests are not forwarded", { error });
    void this.#goOn();
  }

  async #goOn(): Promise<void> {
    const { clock, random, stopping } = this.parts;
    for (let attempt = 1; ; attempt++) {
      await sleep(clock, backOffMs(random, attempt, START_RETRY_MS_MIN, START_RETRY_MS_MAX), stopping);
      if (stopping.aborted || (await this.#attempt()) === null) return;
    }
  }

  /** What it failed with, if it did. */
  async #attempt(): Promise<unknown> {
    const { sql, random } = this.parts;
    try {
      this.#value = await sql.clusterSecret(randomHex(random, CLUSTER_SECRET_BYTES));
      return null;
    } catch (error) {
      return error;
    }
  }
}
