/** Samples the table of a WAL in Postgres in the background, so that a scrape never waits for the database. */
import type { WalStore } from "../../../engine/wal/wal-store.ts";
import type { VacuumBlocker } from "../../../io/sql/postgres/table-bloat.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { SAMPLE_INTERVAL_MS } from "./coordinator-sampler.ts";

export interface WalTableStats {
  readonly tableBytes: number;
  /** How long the oldest transaction has kept vacuum from removing deleted rows. */
  readonly vacuumBlockedSeconds: number;
}

export class WalTableSampler {
  /** Null unless the WAL is in Postgres. It outlasts a failed sample, so that a timeout on a struggling server ends no alert. */
  latest: WalTableStats | null = null;
  #timer: Timer | null = null;
  #firstSeen: { readonly horizon: string; readonly atMs: number } | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
  ) {}

  start(wal: Pick<WalStore, "measureTable">, delayMs = 0): void {
    if (wal.measureTable === undefined) return;
    this.#timer = this.clock.schedule(delayMs, async () => {
      await this.#sample(wal);
      if (this.#timer !== null) this.start(wal, SAMPLE_INTERVAL_MS);
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  async #sample(wal: Pick<WalStore, "measureTable">): Promise<void> {
    try {
      const bloat = await wal.measureTable?.();
      if (bloat) this.latest = { tableBytes: bloat.tableBytes, vacuumBlockedSeconds: this.#blockedSeconds(bloat.blocker) };
    } catch (error) {
      // The WAL's own calls report an outage.
      this.log.debug("failed to measure the WAL's table", { error });
    }
  }

  /** Postgres hides when another role's transaction began, so its age is then counted from the first sample that had it. */
  #blockedSeconds(blocker: VacuumBlocker | null): number {
    if (blocker === null) return 0;
    const nowMs = this.clock.monotonicMs();
    if (this.#firstSeen?.horizon !== blocker.horizon) this.#firstSeen = { horizon: blocker.horizon, atMs: nowMs };
    return Math.max(blocker.ageSeconds ?? 0, Math.round((nowMs - this.#firstSeen.atMs) / 1000));
  }
}
