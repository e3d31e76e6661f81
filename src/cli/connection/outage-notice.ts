/**
 * Reports a server outage on stderr, once when the retries begin and once when the server is back.
 *
 * Requests are retried only after the server has responded at least once, even if only to say that it is busy or starting. An
 * address that has never responded is probably wrong, so that fails immediately. A timeout is an exception, because a load
 * balancer may have chosen a frozen node. So is a connection that is cut during a long first request.
 */

import { TimedOut } from "../../client/core/async/deadline.ts";
import type { Fetch } from "../../client/core/environment.ts";
import type { StreamError } from "../../client/core/errors/stream-error.ts";
import type { RetryOptions } from "../../client/core/retry.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { READY_PATH } from "../../wire/node-list.ts";
import { describeError } from "../framework/format-error.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import type { ProgressLine } from "../framework/progress-line.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { isCutConnection } from "./tls-detection.ts";

/** Outages shorter than this, such as a busy server or a quick restart, are not reported. */
const QUIET_MS = 500;
const PAUSE_MS_MAX = 1000;
const SILENT_PAUSE_MS_MAX = 2000;

export class OutageNotice {
  readonly #self: ProgramProcess;
  readonly #retryMs: number;
  readonly #progress: ProgressLine | null;
  /** The monotonic time at which the outage began, or null if there is none. */
  #sinceMs: number | null = null;
  #isReported = false;
  #hasReportedLimit = false;
  /** Whether any response has arrived, regardless of its status, or a long first request was cut. */
  #hasReachedServer = false;
  #isFirstRequestLong = false;

  /** A `retryMs` of `OFFSET_MAX` is no limit. `progress` is cleared before a notice is printed. */
  constructor(self: ProgramProcess, retryMs: number, progress: ProgressLine | null = null) {
    this.#self = self;
    this.#retryMs = retryMs;
    this.#progress = progress;
  }

  /** Retries are limited by the duration of an outage, not by the number of attempts. */
  get retry(): RetryOptions {
    return {
      attemptsMax: this.#retryMs === 0 ? 1 : OFFSET_MAX,
      totalMs: this.#retryMs,
      pauseMsMax: PAUSE_MS_MAX,
      onPause: ({ error, pauseMs }) => this.#failed(error, pauseMs),
      ...(this.#retryMs === 0 ? { limitWaitMsMax: 0 } : {}),
      onLimit: ({ error }) => this.#limited(error),
    };
  }

  /** For a command that does all its work in one request, so that the node may die before it has ever responded. */
  expectLongFirstRequest(): void {
    this.#isFirstRequestLong = true;
  }

  /** Wraps `fetch` to detect the first successful response after an outage. */
  watch(fetch: Fetch): Fetch {
    return async (url, init) => {
      const response = await fetch(url, init);
      this.#hasReachedServer = true;
      // A node may be ready long before it has the streams of a dead one.
      if (response.ok && !url.endsWith(READY_PATH)) this.#recovered();
      return response;
    };
  }

  #failed(error: StreamError, pauseMs: number): void {
    if (this.#isFirstRequestLong && isCutConnection(error.cause)) this.#hasReachedServer = true;
    if (!this.#hasReachedServer && !(error.cause instanceof TimedOut)) throw error;
    const nowMs = this.#self.clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    // A server can ask for a pause of a minute, which must not pass in silence.
    const isShort = nowMs - this.#sinceMs < QUIET_MS && pauseMs <= SILENT_PAUSE_MS_MAX;
    if (this.#isReported || isShort) return;
    this.#isReported = true;
    this.#print(`${describeError(error)}; retrying${this.#retryMs === OFFSET_MAX ? "" : ` for up to ${this.#retryMs / 1000} s`}`);
  }

  /** A long run may wait every second, so only the first wait is reported. */
  #limited({ facts }: StreamError): void {
    if (!this.#hasReportedLimit) this.#print(`the token has reached its limit ${facts.limit}; going on as fast as it allows`);
    this.#hasReportedLimit = true;
  }

  #recovered(): void {
    if (this.#isReported && this.#sinceMs !== null) {
      this.#print(`the server is back after ${((this.#self.clock.monotonicMs() - this.#sinceMs) / 1000).toFixed(1)} s`);
    }
    this.#sinceMs = null;
    this.#isReported = false;
  }

  #print(text: string): void {
    this.#progress?.clear();
    this.#self.errors.write(`pico: ${toPlainLine(text)}\n`);
  }
}
