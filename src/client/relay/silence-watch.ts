/**
 * Ends a run whose process has died, on behalf of a reader that waits for its next record.
 *
 * A living run appends each second. It counts as lost after ten checks in a row in which the server responds and has nothing new. An
 * outage starts the count again, because the run could not append either.
 */
import type { ClientClock, ClientTimer } from "../core/environment.ts";
import { isStreamError } from "../core/stream-error.ts";
import type { PicoStream } from "../pico/stream.ts";
import { endRecord } from "./format.ts";
import { ALIVE_MS } from "./run.ts";

/** Long enough for the next `alive` to arrive, so that the readers of a living run make no checks. */
const FIRST_CHECK_MS = 3 * ALIVE_MS;
const CHECK_MS = 1000;
export const SILENT_CHECKS_MAX = 10;

interface Silence {
  /** The position of the record that the reader waits for. */
  readonly tail: number;
  readonly signal: AbortSignal;
  checkCount: number;
}

export class SilenceWatch {
  #silence: Silence | null = null;
  #timer: ClientTimer | null = null;

  /** `onUnstoredLoss` is called if the run is lost, and the reader's token may not append that. */
  constructor(
    private readonly stream: PicoStream,
    private readonly clock: ClientClock,
    private readonly onUnstoredLoss: () => void,
  ) {}

  begin(tail: number, signal: AbortSignal): void {
    this.end();
    this.#silence = { tail, signal, checkCount: 0 };
    this.#schedule(this.#silence, FIRST_CHECK_MS);
  }

  end(): void {
    this.#timer?.cancel();
    this.#silence = null;
  }

  #schedule(silence: Silence, delayMs: number): void {
    this.#timer = this.clock.schedule(delayMs, () => void this.#check(silence));
  }

  async #check(silence: Silence): Promise<void> {
    silence.checkCount = (await this.#isSilent(silence)) ? silence.checkCount + 1 : 0;
    if (this.#silence === silence && silence.checkCount >= SILENT_CHECKS_MAX) {
      silence.checkCount = 0;
      await this.#storeLoss(silence);
    }
    if (this.#silence === silence) this.#schedule(silence, CHECK_MS);
  }

  /** Makes one attempt, because a retry would hide an outage. */
  async #isSilent({ tail, signal }: Silence): Promise<boolean> {
    try {
      const pages = this.stream.follow({ from: tail, live: "off", recordsMax: 1, retry: { attemptsMax: 1 }, signal });
      for await (const { records } of pages) return records.length === 0;
      return false;
    } catch {
      return false;
    }
  }

  /** The append is conditional and is not retried. So a run that was only held up by the server's store comes first, and goes on. */
  async #storeLoss(silence: Silence): Promise<void> {
    try {
      await this.stream.append(endRecord("lost"), { expectedTail: silence.tail, signal: silence.signal });
    } catch (error) {
      if (this.#silence === silence && isStreamError(error, "permission_denied")) this.onUnstoredLoss();
    }
  }
}
