/** A progress line that is redrawn in place. Prints nothing if stderr is not a terminal. */
import type { Clock } from "../../lib/clock.ts";
import type { LogDestination } from "../../lib/telemetry/log.ts";

export interface ProgressProcess {
  readonly errors: LogDestination;
  readonly isErrorsTerminal: boolean;
  readonly clock: Clock;
}

const PROGRESS_INTERVAL_MS = 100;
/** Moves the cursor to the start of the line and erases it. */
const CLEAR_LINE = "\r\u001b[K";

export class ProgressLine {
  readonly #self: ProgressProcess;
  #shownAtMs = Number.NEGATIVE_INFINITY;
  #isShown = false;

  constructor(self: ProgressProcess) {
    this.#self = self;
  }

  /** Redraws the line with the result of `text`, at most once per `PROGRESS_INTERVAL_MS`. */
  show(text: () => string): void {
    const nowMs = this.#self.clock.monotonicMs();
    if (!this.#self.isErrorsTerminal || nowMs - this.#shownAtMs < PROGRESS_INTERVAL_MS) return;
    this.#shownAtMs = nowMs;
    this.#isShown = true;
    this.#self.errors.write(`${CLEAR_LINE}${text()}`);
  }

  clear(): void {
    if (this.#isShown) this.#self.errors.write(CLEAR_LINE);
    this.#isShown = false;
  }
}
