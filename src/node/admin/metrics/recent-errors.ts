/**
 * A logger that retains its most recent warnings and errors, so that operators can see them without the log. Identical ones are
 * merged and counted. Like every logger, it never throws.
 */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { boundedText } from "../../../lib/plain-text.ts";
import type { LogFields, Logger } from "../../../lib/telemetry/log.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../../lib/telemetry/loop-stats.ts";

/** The number of distinct warnings and errors retained. */
export const RECENT_ERRORS_MAX = 20;

export interface RecentError {
  /** The wall-clock time of the latest occurrence. */
  readonly atMs: number;
  readonly level: "warn" | "error";
  /** The log message followed by the error's message, truncated and without control characters. */
  readonly message: string;
  /** The number of occurrences since this entry was added. */
  readonly count: number;
}

export class RecentErrorLogger implements Logger {
  /** Keyed by level and message, oldest first. Shared with child loggers, as are the counts. */
  readonly #recentErrors: LruMap<string, RecentError>;
  readonly #counts: Record<RecentError["level"], number>;

  constructor(
    private readonly log: Logger,
    private readonly clock: Pick<Clock, "nowMs">,
    problems = new LruMap<string, RecentError>(RECENT_ERRORS_MAX),
    counts = { warn: 0, error: 0 },
  ) {
    this.#recentErrors = problems;
    this.#counts = counts;
  }

  /** Newest first. */
  get recentErrors(): readonly RecentError[] {
    return this.#recentErrors.values().reverse();
  }

  /** Totals since startup. */
  get counts(): Readonly<Record<RecentError["level"], number>> {
    return this.#counts;
  }

  trace(message: string, fields?: LogFields): void {
    this.log.trace(message, fields);
  }

  debug(message: string, fields?: LogFields): void {
    this.log.debug(message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.log.info(message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.log.warn(message, fields);
    this.#record("warn", message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.log.error(message, fields);
    this.#record("error", message, fields);
  }

  child(fields: LogFields): Logger {
    return new RecentErrorLogger(this.log.child(fields), this.clock, this.#recentErrors, this.#counts);
  }

  #record(level: RecentError["level"], text: string, fields: LogFields | undefined): void {
    this.#counts[level] += 1;
    const message = boundedText(describe(text, fields?.error), PROBLEM_CHARACTERS_MAX);
    const key = `${level} ${message}`;
    const count = (this.#recentErrors.get(key)?.count ?? 0) + 1;
    this.#recentErrors.set(key, { atMs: this.clock.nowMs(), level, message, count });
  }
}

function describe(text: string, error: unknown): string {
  if (error === undefined) return text;
  const code = isPicoError(error) ? ` (${error.code})` : "";
  return `${text}: ${messageOf(error)}${code}`;
}
