/**
 * Segments of a registration's own WAL that are not durable yet, and the completions of their entries. Each is called once with
 * the outcome; and before that where a stalled WAL makes those wait for too long who appended.
 */
import type { PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { CachedSegment, EntryCompletion, LogEntry } from "./log-cache.ts";

export class UndurableSegments {
  readonly #log: Logger;
  /** By number, which rises. */
  readonly #segments = new Map<number, CachedSegment>();

  constructor(log: Logger) {
    this.#log = log;
  }

  add(cached: CachedSegment): void {
    this.#segments.set(cached.number, cached);
  }

  /** The segment is durable, and all below it. One that holds no entry is none of these. */
  settle(number: number): void {
    const cached = this.#segments.get(number);
    if (cached === undefined) return;
    this.#segments.delete(number);
    for (const entry of cached.entries) {
      entry.log.durableOffset = entry.nextOffset;
      entry.log.durableChangeNumber = entry.changeNumber;
      this.#complete(entry, null);
    }
  }

  /** Tells those of segments that were begun until `startedMs`; their entries stay under way. */
  answerLate(startedMs: number, error: PicoError): void {
    for (const cached of this.#segments.values()) {
      if (cached.startedMs > startedMs) return;
      for (const { completion } of cached.entries) this.#tell(completion, error);
    }
  }

  /** None of them will ever be durable. */
  fail(error: PicoError): void {
    for (const cached of this.#segments.values()) {
      for (const entry of cached.entries) this.#complete(entry, error);
    }
    this.#segments.clear();
  }

  #complete(entry: LogEntry, error: PicoError | null): void {
    const { completion } = entry;
    entry.completion = null;
    this.#tell(completion, error);
  }

  /** An observer that throws must not keep others from their answers (FAULTS A5). */
  #tell(completion: EntryCompletion | null, error: PicoError | null): void {
    try {
      completion?.(error);
    } catch (thrown) {
      this.#log.error("a completion threw", { error: thrown });
    }
  }
}
