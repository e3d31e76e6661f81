/**
 * Runs rounds of background work one after another, with a pause in between. An error ends the round but never the loop. A
 * broken invariant, corruption or a durability failure is also reported to `onFatal`. `stats` exposes the loop's health.
 */
import { InvariantError } from "../assert.ts";
import type { Clock } from "../clock.ts";
import { isPicoError } from "../errors.ts";
import type { Logger } from "../telemetry/log.ts";
import { type LoopStats, LoopStatsRecorder } from "../telemetry/loop-stats.ts";

export interface BackgroundLoopOptions {
  /** The name shown to operators, in lower case with underscores. */
  readonly name: string;
  /** Describes a round in log messages. */
  readonly task: string;
  readonly intervalMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly round: () => Promise<void>;
  readonly onFatal: (error: unknown) => void;
}

export class BackgroundLoop {
  readonly #options: BackgroundLoopOptions;
  #running: Promise<void> | null = null;
  #isStopped = false;
  #isWoken = false;
  #endPause: () => void = () => {};
  /** Consecutive failed rounds. */
  #failures = 0;
  readonly #stats: LoopStatsRecorder;

  constructor(options: BackgroundLoopOptions) {
    this.#options = options;
    this.#stats = new LoopStatsRecorder(options.name, options.intervalMs, options.clock);
  }

  get loopStats(): LoopStats {
    return this.#stats;
  }

  /** Whether the last round failed. */
  get isFailing(): boolean {
    return this.#failures > 0;
  }

  /** Starts the first round immediately. Further calls do nothing. */
  start(): void {
    this.#running ??= this.#run();
  }

  /** Ends the current pause. If a round is in progress, the next one starts immediately after it. */
  wake(): void {
    this.#isWoken = true;
    this.#endPause();
  }

  /** Stops the loop. Resolves when the round in progress has finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#endPause();
    await this.#running;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      this.#isWoken = false;
      await this.#tryRound();
      if (this.#isStopped) return;
      if (this.#isWoken) continue;
      await this.#pause();
    }
  }

  /** Uses a timer instead of an `AbortController`. Many loops pause frequently, and an abort costs thirty times as much. */
  #pause(): Promise<void> {
    const { clock, intervalMs } = this.#options;
    return new Promise((resolve) => {
      const timer = clock.schedule(intervalMs, resolve, "poll");
      this.#endPause = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  async #tryRound(): Promise<void> {
    const { task, logger, round, onFatal } = this.#options;
    try {
      await round();
      this.#stats.succeeded();
      if (this.#failures > 0) logger.info(`${task} recovered`, { failures: this.#failures });
      this.#failures = 0;
    } catch (error) {
      // Log only the first of consecutive failures, or a database outage would flood the log.
      if (this.#failures === 0) logger.warn(`${task} failed; retrying`, { error });
      this.#failures += 1;
      this.#stats.failed(error);
      // After a failed fsync, only a new process can find out what the disk really holds.
      const isFatal = error instanceof InvariantError || isPicoError(error, "corrupt") || isPicoError(error, "durability");
      if (isFatal) onFatal(error);
    }
  }
}
