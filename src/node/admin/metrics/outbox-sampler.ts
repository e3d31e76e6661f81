/**
 * Surveys the outbox's table: on request, and in the background while this node relays, so that a scrape never waits for the
 * application's database. It has a connection of its own, so that it neither delays the relay nor waits behind it.
 */
import type { OutboxConnection } from "../../../io/sql/outbox/outbox-connection.ts";
import { type OutboxSurvey, surveyOutbox } from "../../../io/sql/outbox/survey.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { OutboxRelay } from "../../../services/outbox/outbox-relay.ts";
import { SAMPLE_INTERVAL_MS } from "./coordinator-sampler.ts";

/** How often a node that does not relay checks whether it has begun to. */
const STANDBY_MS = 1000;

export interface OutboxStats {
  readonly isActive: boolean;
  readonly appendedRows: number;
  /** Null unless this node relays, and until its first round has ended. */
  readonly isDatabaseUp: boolean | null;
  /** Null unless this node relays, and its last survey has succeeded. */
  readonly survey: OutboxSurvey | null;
}

export interface OutboxSamplerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly relay: Pick<OutboxRelay, "status">;
  /** The sampler closes it. */
  readonly connection: Pick<OutboxConnection, "query" | "disconnect" | "close">;
}

export class OutboxSampler {
  #latest: OutboxSurvey | null = null;
  #surveying: Promise<OutboxSurvey> | null = null;
  /** Null once it has stopped. */
  #timer: Timer | null;

  constructor(private readonly deps: OutboxSamplerDeps) {
    this.#timer = this.#schedule(0);
  }

  get stats(): OutboxStats {
    const { isActive, appendedRows, problem, lastSuccessAtMs } = this.deps.relay.status;
    if (!isActive) return { isActive, appendedRows, isDatabaseUp: null, survey: null };
    const hasRun = problem !== null || lastSuccessAtMs !== null;
    return { isActive, appendedRows, isDatabaseUp: hasRun ? problem === null : null, survey: this.#latest };
  }

  /** Concurrent callers share one query. Rejects with `database_failed`. */
  survey(): Promise<OutboxSurvey> {
    this.#surveying ??= this.#read().finally(() => {
      this.#surveying = null;
    });
    return this.#surveying;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.deps.connection.close();
  }

  async #read(): Promise<OutboxSurvey> {
    try {
      this.#latest = await surveyOutbox(this.deps.connection);
      return this.#latest;
    } catch (error) {
      this.#latest = null;
      throw error;
    }
  }

  #schedule(delayMs: number): Timer {
    return this.deps.clock.schedule(delayMs, () => void this.#tick(), "poll");
  }

  async #tick(): Promise<void> {
    const { log, relay, connection } = this.deps;
    const { isActive } = relay.status;
    if (isActive) {
      // The relay's own calls report an outage.
      await this.survey().catch((error: unknown) => log.debug("failed to survey the outbox", { error }));
    } else if (this.#surveying === null) {
      this.#latest = null;
      connection.disconnect();
    }
    if (this.#timer !== null) this.#timer = this.#schedule(isActive ? SAMPLE_INTERVAL_MS : STANDBY_MS);
  }
}
