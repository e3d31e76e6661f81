/**
 * Rounds of background work, one behind the other, with a pause between. An error ends its round and
 * never the loop (FAULTS G7); a broken invariant or damage is fatal. Whoever watches it reads `record`.
 */
import { InvariantError } from "../assert.ts";
import type { Clock } from "../clock.ts";
import { isPicoError } from "../errors.ts";
import type { Logger } from "../telemetry/log.ts";
import { type LoopFigures, LoopRecord } from "../telemetry/loop-stats.ts";

export interface BackgroundLoopOptions {
  /** For operators: lower case with underscores. */
  readonly name: string;
  /** For the log: what a round does. */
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
  /** Of rounds in a row. */
  #failures = 0;
  readonly #record: LoopRecord;

  constructor(options: BackgroundLoopOptions) {
    this.#options = options;
    this.#record = new LoopRecord(options.name, options.intervalMs, options.clock);
  }

  get record(): LoopFigures {
    return this.#record;
  }

  /** The last round ended by an error. */
  get isFailing(): boolean {
    return this.#failures > 0;
  }

  /** Begins with a round at once. Calling it again does nothing. */
  start(): void {
    this.#running ??= this.#run();
  }

  /** Ends the pause; a round under way is followed by another at once. */
  wake(): void {
    this.#isWoken = true;
    this.#endPause();
  }

  /** Starts no further round, and resolves when the one under way is over. */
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

  /** A timer and no `AbortController`: there are many loops, they pause all the time, and an abort costs thirty times as much. */
  #pause(): Promise<void> {
    const { clock, intervalMs } = this.#options;
    return new Promise((resolve) => {
      const timer = clock.schedule(intervalMs, resolve);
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
      this.#record.succeeded();
      if (this.#failures > 0) logger.info(`${task} works again`, { failures: this.#failures });
      this.#failures = 0;
    } catch (error) {
      // The first of a row only: a database that is away would fill the log.
      if (this.#failures === 0) logger.warn(`${task} failed and will be tried again`, { error });
      this.#failures += 1;
      this.#record.failed(error);
      // A disk whose sync failed tells the truth to another process only.
      const isFatal = error instanceof InvariantError || isPicoError(error, "corrupt") || isPicoError(error, "durability");
      if (isFatal) onFatal(error);
    }
  }
}
