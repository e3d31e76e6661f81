/**
 * Buffers a server's output and writes it in the background, so that a stalled log shipper or Ctrl-S on a terminal cannot block
 * the node.
 *
 * - While the reader is stalled, lines are buffered up to a limit and then dropped. `onLost` reports how many were dropped once
 *   writes succeed again.
 * - Only one write is in flight across all outputs. A blocked write occupies a thread of the runtime's pool, which may have only
 *   two and needs them for file I/O.
 *
 * Known limit: a stalled reader of the log output blocks one of the runtime's threads, and there may be only two.
 */
import { utf8Encoder } from "../../lib/bytes.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import type { LogDestination } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import type { DataOutput } from "./program-process.ts";

/** The buffer's capacity in characters, and how long to wait for it to flush at exit. */
export const LOG_BUFFER_LENGTH_MAX = 1 * MIB;
export const LOG_BUFFER_FLUSH_MS = 1000;
const HEAD_START_MS = 100;

interface Line {
  readonly output: DataOutput;
  readonly text: string;
}

export class LogBuffer {
  #waiting: Line[] = [];
  /** The number of characters that are queued or being written. */
  #length = 0;
  #lost = 0;
  #writing: Promise<void> | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly onLost: (lines: number) => void,
  ) {}

  /** Returns a destination that buffers lines for `output`. */
  to(output: DataOutput): LogDestination {
    return { write: (text) => this.#add({ output, text }) };
  }

  /** Resolves when everything is written, or after a timeout. */
  async whenWritten(): Promise<void> {
    if (this.#writing !== null) await settlesWithin(this.clock, this.#writing, LOG_BUFFER_FLUSH_MS);
  }

  /**
   * Flushes before a fatal exit: starts all queued writes, then blocks the thread for a fixed time to let them finish. The end of a
   * write in flight cannot be observed here, so it gets a head start. If it needs longer, later lines can appear before its own.
   */
  writeLast(): void {
    if (this.#waiting.length > 0) blockThread(HEAD_START_MS);
    while (this.#waiting.length > 0) void this.#writeNext();
    blockThread(LOG_BUFFER_FLUSH_MS);
  }

  #add(line: Line): void {
    if (this.#length > LOG_BUFFER_LENGTH_MAX) {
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

  /** Writes the consecutive lines at the head of the queue that share an output. */
  async #writeNext(): Promise<void> {
    const output = this.#waiting[0]?.output;
    const other = this.#waiting.findIndex((line) => line.output !== output);
    const lines = this.#waiting.splice(0, other < 0 ? this.#waiting.length : other);
    const text = lines.map((line) => line.text).join("");
    const isWritten = await output?.write(utf8Encoder.encode(text)).then(
      () => true,
      // The pipe is closed, or the log's disk is full.
      () => false,
    );
    this.#length -= text.length;
    const lost = this.#lost;
    this.#lost = isWritten === true ? 0 : lost + lines.length;
    if (isWritten === true && lost > 0) this.onLost(lost);
  }
}

function blockThread(durationMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs);
}
