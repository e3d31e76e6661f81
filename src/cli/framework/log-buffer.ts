/**
 * Lines that a server says, for whoever reads its output. A log shipper that is stuck, or Ctrl-S on a terminal, stops
 * nothing: lines are written behind the back of whoever says them.
 *
 * - What comes while the reader stands still is kept up to a bound, and dropped beyond; `onLost` tells how many went, once
 *   lines are taken again.
 * - One write at a time, whatever the outputs: one that stands still keeps a thread of the runtime, which may have but two
 *   and needs them for files.
 */
import { utf8Encoder } from "../../lib/bytes.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { MIB } from "../../lib/limits.ts";
import type { LogDestination } from "../../lib/telemetry/log.ts";
import type { DataOutput } from "./program-process.ts";

/** Characters of log that a server keeps while nobody reads them, and the time that the last ones have at its end. */
export const LINE_QUEUE_LENGTH_MAX = 1 * MIB;
export const LINE_QUEUE_LEAVE_MS = 1000;

interface Line {
  readonly output: DataOutput;
  readonly text: string;
}

export class LineQueue {
  #waiting: Line[] = [];
  /** Characters that wait or are being written. */
  #length = 0;
  #lost = 0;
  #writing: Promise<void> | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly onLost: (lines: number) => void,
  ) {}

  /** Takes lines for `output`. */
  to(output: DataOutput): LogDestination {
    return { write: (text) => this.#add({ output, text }) };
  }

  /** Resolves when all is written, or after a bounded time. */
  async whenWritten(): Promise<void> {
    if (this.#writing !== null) await settlesWithin(this.clock, this.#writing, LINE_QUEUE_LEAVE_MS);
  }

  /**
   * For a process that must not go on: stops its thread for a bounded time, in which the system takes what waits. That goes beside
   * the write under way, whose end cannot be seen from here.
   */
  writeLast(): void {
    while (this.#waiting.length > 0) void this.#writeNext();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LINE_QUEUE_LEAVE_MS);
  }

  #add(line: Line): void {
    if (this.#length > LINE_QUEUE_LENGTH_MAX) {
      this.#lost += 1;
      return;
    }
    this.#length += line.text.length;
    this.#waiting.push(line);
    this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) await this.#writeNext();
    this.#writing = null;
  }

  /** All that waits for the output of the first line, up to one for another. */
  async #writeNext(): Promise<void> {
    const output = this.#waiting[0]?.output;
    const other = this.#waiting.findIndex((line) => line.output !== output);
    const lines = this.#waiting.splice(0, other < 0 ? this.#waiting.length : other);
    const text = lines.map((line) => line.text).join("");
    const isTaken = await output?.write(utf8Encoder.encode(text)).then(
      () => true,
      // A closed pipe, or a full disk under the log.
      () => false,
    );
    this.#length -= text.length;
    const lost = this.#lost;
    this.#lost = isTaken === true ? 0 : lost + lines.length;
    if (isTaken === true && lost > 0) this.onLost(lost);
  }
}
