/** The streams whose rows the relay passes over for now. It logs when one begins to wait, and when it goes on. */
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { WaitingStream } from "./outbox-status.ts";

/** While this many streams wait, further ones are not logged, because an outage may affect thousands. */
const LOGGED_STREAMS_MAX = 10;

interface Wait extends WaitingStream {
  /** On the monotonic clock. */
  readonly retryAtMs: number;
  readonly isLogged: boolean;
}

export class WaitingStreams {
  readonly #waits = new Map<string, Wait>();

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
  ) {}

  get size(): number {
    return this.#waits.size;
  }

  /** The longest waiting first. */
  list(): WaitingStream[] {
    return Array.from(this.#waits.values(), ({ stream, cause, reason, sinceMs }) => ({ stream, cause, reason, sinceMs }));
  }

  causeOf(stream: string): WaitingStream["cause"] | null {
    return this.#waits.get(stream)?.cause ?? null;
  }

  /** On the monotonic clock. It is in the past if the stream may be tried now. */
  retryAtMs(stream: string): number {
    return this.#waits.get(stream)?.retryAtMs ?? Number.NEGATIVE_INFINITY;
  }

  isPaused(stream: string): boolean {
    return this.retryAtMs(stream) > this.clock.monotonicMs();
  }

  /** The stream counts as waiting until `end`, even once the pause is over. */
  begin(stream: string, cause: WaitingStream["cause"], reason: string, pauseMs = 0): void {
    const before = this.#waits.get(stream);
    const wasLogged = before?.isLogged === true;
    // A slow append is ordinary with a busy bucket. If the bucket or a node is down, that is logged where it is noticed.
    const isLogged = wasLogged || (cause !== "slow" && this.#waits.size < LOGGED_STREAMS_MAX);
    if (isLogged && !wasLogged) this.log.warn("the outbox's rows for a stream are waiting", { stream, reason });
    const sinceMs = before?.sinceMs ?? this.clock.nowMs();
    this.#waits.set(stream, { stream, cause, reason, sinceMs, retryAtMs: this.clock.monotonicMs() + pauseMs, isLogged });
  }

  end(stream: string): void {
    if (this.#waits.get(stream)?.isLogged === true) this.log.info("the outbox's rows for a stream are no longer waiting", { stream });
    this.#waits.delete(stream);
  }

  clear(): void {
    this.#waits.clear();
  }
}
