/**
 * Logs repeated failures without flooding the log: a warning with the cause at the first failure, and an info line when the outage
 * ends. An intermittently failing dependency counts as down until it has had no failure for `quietPeriodMs`.
 */
import type { Clock, Timer } from "../clock.ts";
import { messageOf } from "../errors.ts";
import type { LogFields, Logger } from "./log.ts";

/** Ignored when causes are compared, because numbers and random ids differ between attempts. */
const NUMBERS = /[0-9a-f]*\d[0-9a-f]*/g;

export interface OutageLogOptions {
  readonly log: Logger;
  /** Says what is failing and what the consequence is. */
  readonly startMessage: string;
  /** Added to every line, for example to identify the store. */
  readonly fields?: LogFields;
  /** Leave it out for a single operation that is retried until it succeeds. Its warning is then repeated when the cause changes. */
  readonly end?: {
    readonly message: string;
    readonly clock: Clock;
    /** Time from the first success until the end is logged. 0 logs it immediately. */
    readonly quietPeriodMs: number;
  };
}

export class OutageLog {
  readonly #options: OutageLogOptions;
  #failures = 0;
  #lastCause: string | null = null;
  #lastError: string | null = null;
  #quietTimer: Timer | null = null;
  #isStopped = false;

  constructor(options: OutageLogOptions) {
    this.#options = options;
  }

  /** Failures in the current outage, or 0 if there is no outage. */
  get failures(): number {
    return this.#failures;
  }

  /** The message of the latest failure in the current outage, or null if there is no outage. */
  get lastError(): string | null {
    return this.#failures === 0 ? null : this.#lastError;
  }

  failed(error: unknown): void {
    if (this.#isStopped) return;
    this.#lastError = messageOf(error);
    this.#quietTimer?.cancel();
    this.#quietTimer = null;
    const { log, startMessage, fields, end } = this.#options;
    const cause = end === undefined ? messageOf(error).replace(NUMBERS, "") : null;
    this.#failures += 1;
    if (this.#failures === 1 || cause !== this.#lastCause) log.warn(startMessage, { ...fields, error });
    this.#lastCause = cause;
  }

  /** Call this for a successful operation that started after the last failure. */
  succeeded(): void {
    const { end } = this.#options;
    if (end === undefined || this.#failures === 0 || this.#quietTimer !== null || this.#isStopped) return;
    if (end.quietPeriodMs === 0) this.#end(end.message);
    else this.#quietTimer = end.clock.schedule(end.quietPeriodMs, () => this.#end(end.message));
  }

  /** Stops all further logging. */
  stop(): void {
    this.#isStopped = true;
    this.#quietTimer?.cancel();
  }

  #end(message: string): void {
    this.#options.log.info(message, { ...this.#options.fields, failures: this.#failures });
    this.#failures = 0;
    this.#quietTimer = null;
  }
}
