/**
 * Logs an outage as two lines: a warning with the cause when it starts, and an info line when it ends. The failures in between
 * are only counted, because they would flood the log. An intermittently failing dependency counts as down until it has had no
 * failure for `quietPeriodMs`.
 */
import type { Clock, Timer } from "../clock.ts";
import type { LogFields, Logger } from "./log.ts";

export interface OutageLogOptions {
  readonly clock: Clock;
  readonly log: Logger;
  /** Logged at the first failure. Says what is failing and what the consequence is. */
  readonly startMessage: string;
  readonly endMessage: string;
  /** Added to both lines, for example to identify the store. */
  readonly fields: LogFields;
  /** Time from the first success until the end is logged. 0 logs it immediately. */
  readonly quietPeriodMs: number;
}

export class OutageLog {
  readonly #options: OutageLogOptions;
  #failures = 0;
  #quietTimer: Timer | null = null;
  #isStopped = false;

  constructor(options: OutageLogOptions) {
    this.#options = options;
  }

  /** Failures in the current outage, or 0 if there is no outage. */
  get failures(): number {
    return this.#failures;
  }

  failed(error: unknown): void {
    if (this.#isStopped) return;
    this.#quietTimer?.cancel();
    this.#quietTimer = null;
    const { log, startMessage, fields } = this.#options;
    this.#failures += 1;
    if (this.#failures === 1) log.warn(startMessage, { ...fields, error });
  }

  /** Call this for a successful operation that started after the last failure. */
  succeeded(): void {
    if (this.#failures === 0 || this.#quietTimer !== null || this.#isStopped) return;
    const { clock, quietPeriodMs } = this.#options;
    if (quietPeriodMs === 0) this.#end();
    else this.#quietTimer = clock.schedule(quietPeriodMs, () => this.#end());
  }

  /** Stops all further logging. */
  stop(): void {
    this.#isStopped = true;
    this.#quietTimer?.cancel();
  }

  #end(): void {
    const { log, endMessage, fields } = this.#options;
    log.info(endMessage, { ...fields, failures: this.#failures });
    this.#failures = 0;
    this.#quietTimer = null;
  }
}
