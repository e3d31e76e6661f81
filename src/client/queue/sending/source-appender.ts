/**
 * Makes single attempts to append a batch of jobs to a queue's source, and ensures that every attempt at one batch goes to the same
 * partitions. Each partition detects a retry by the producer's id and sequence number. A partition that was added after the first attempt
 * has not seen those, and would store its jobs a second time.
 *
 * So each request states the number of partitions that the sender knows, and a retry also states how long ago the first attempt was made.
 * If the number is outdated, the server still routes by it if an earlier attempt may have been routed by it. Otherwise the server stores
 * nothing and reports the current number, and the request is repeated with that.
 */
import { EXPECTED_PARTITIONS_PARAMETER, RETRY_AGE_PARAMETER } from "../../../wire/jobs.ts";
import { isStreamError } from "../../core/errors/stream-error.ts";
import type { ProducerStamp } from "../../core/stream/stream-handle.ts";
import type { HttpResponse, Transport } from "../../http/transport.ts";
import { appendHeaders } from "../../topic/append.ts";
import { type QueueStatus, sourcePathOf } from "../core/routes.ts";

export class SourceAppender {
  readonly #transport: Transport;
  readonly #path: string;
  /** The number of partitions of the source. A plain stream has one, and an elastic topic ignores the number. */
  #partitions: number;
  /** When the batch's first attempt with an unknown outcome began, in monotonic time. Null if there was none. */
  #uncertainSinceMs: number | null = null;

  constructor(transport: Transport, queue: string, { source, partitions = 1 }: Pick<QueueStatus, "source" | "partitions">) {
    this.#transport = transport;
    this.#path = sourcePathOf(source, queue);
    this.#partitions = partitions;
  }

  /** Sends the batch, and repeats that only if the number of partitions was outdated. Only one call may be in flight. */
  async attempt(stamp: ProducerStamp | undefined, body: Uint8Array<ArrayBuffer>, signal: AbortSignal | undefined): Promise<HttpResponse> {
    const headers = appendHeaders(stamp, null);
    for (;;) {
      const startMs = this.#transport.seams.clock.monotonicMs();
      const path = this.#pathAt(startMs);
      try {
        const response = await this.#transport.attempt({ method: "POST", path, headers, body, isRepeatable: true, signal });
        this.#uncertainSinceMs = null;
        return response;
      } catch (error) {
        if (isStreamError(error) && error.isOutcomeUnknown) this.#uncertainSinceMs ??= startMs;
        const current = isStreamError(error, "match_failed") ? error.facts.partitions : undefined;
        if (current === undefined || current === this.#partitions) throw error;
        this.#partitions = current;
      }
    }
  }

  #pathAt(nowMs: number): string {
    const path = `${this.#path}&${EXPECTED_PARTITIONS_PARAMETER}=${this.#partitions}`;
    return this.#uncertainSinceMs === null ? path : `${path}&${RETRY_AGE_PARAMETER}=${Math.ceil(nowMs - this.#uncertainSinceMs)}`;
  }
}
