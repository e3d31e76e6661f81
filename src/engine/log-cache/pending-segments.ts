/**
 * Tracks the segments of this registration's WAL that are not durable yet, and calls their entries' completions. Each
 * completion is called once with the outcome, and also earlier if a stalled WAL keeps the client waiting too long.
 */
import type { PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { CachedSegment, EntryCompletion, LogEntry } from "./log-cache.ts";

export class PendingSegments {
  readonly #log: Logger;
  /** Keyed by segment number, in ascending order. */
  readonly #segments = new Map<number, CachedSegment>();

  constructor(log: Logger) {
    this.#log = log;
  }

  add(cached: CachedSegment): void {
    this.#segments.set(cached.number, cached);
  }

  /** Completes the entries of a segment that is durable, as are all earlier ones. Empty segments are not tracked. */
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

  /** Reports `error` for the entries of segments started at or before `startedMs`. The entries stay pending. */
  notifyOverdue(startedMs: number, error: PicoError): void {
    for (const cached of this.#segments.values()) {
      if (cached.startedMs > startedMs) return;
      for (const { completion } of cached.entries) this.#notify(completion, error);
    }
  }

  /** Fails all pending entries, which will never be durable. */
  fail(error: PicoError): void {
    for (const cached of this.#segments.values()) {
      for (const entry of cached.entries) this.#complete(entry, error);
    }
    this.#segments.clear();
  }

  #complete(entry: LogEntry, error: PicoError | null): void {
    const { completion } = entry;
    entry.completion = null;
    this.#notify(completion, error);
  }

  /** A completion that throws must not prevent the other acks. */
  #notify(completion: EntryCompletion | null, error: PicoError | null): void {
    try {
      completion?.(error);
    } catch (thrown) {
      this.#log.error("append completion callback threw", { error: thrown });
    }
  }
}
