/**
 * Makes single attempts to append a batch to a queue's source, such that every attempt at one batch goes to the same partitions. A
 * partition that was added after the first attempt has not seen the batch's stamp, and would store its records again.
 *
 * So each request states the number of partitions that the sender knows. If that is outdated, the server stores nothing and reports
 * the current number. A new batch then takes that number, and a batch that may already be stored insists on the old one.
 */
import { EXPECTED_PARTITIONS_PARAMETER } from "../../../wire/jobs.ts";
import { isStreamError } from "../../core/stream-error.ts";
import type { ProducerStamp } from "../../core/stream-handle.ts";
import type { HttpResponse, Transport } from "../../http/transport.ts";
import { mayHaveWritten } from "../../producer/epochs.ts";
import { appendHeaders } from "../../topic/append.ts";
import { type QueueStatus, sourcePathOf } from "../core/routes.ts";

export class SourceAppender {
  readonly #transport: Transport;
  readonly #path: string;
  /** A plain stream has one, and an elastic topic ignores the number. */
  #partitions: number;
  /** Whether an attempt since the last success may have stored records. */
  #mayBeStored = false;

  constructor(transport: Transport, queue: string, { source, partitions = 1 }: Pick<QueueStatus, "source" | "partitions">) {
    this.#transport = transport;
    this.#path = sourcePathOf(source, queue);
    this.#partitions = partitions;
  }

  /** Only one attempt may be in flight. */
  async attempt(stamp: ProducerStamp | undefined, body: Uint8Array<ArrayBuffer>, signal: AbortSignal | undefined): Promise<HttpResponse> {
    for (let insists = false; ; ) {
      const path = insists ? this.#path : `${this.#path}&${EXPECTED_PARTITIONS_PARAMETER}=${this.#partitions}`;
      const headers = appendHeaders(stamp, insists ? this.#partitions : null);
      try {
        const response = await this.#transport.attempt({ method: "POST", path, headers, body, isRepeatable: true, signal });
        this.#mayBeStored = false;
        return response;
      } catch (error) {
        this.#mayBeStored ||= mayHaveWritten(error);
        const current = isStreamError(error, "match_failed") ? error.facts.partitions : undefined;
        if (current === undefined || current === this.#partitions || insists) throw error;
        // A topic with fewer partitions has been created again, so it has none of the batch.
        insists = this.#mayBeStored && current > this.#partitions;
        if (!insists) this.#partitions = current;
      }
    }
  }
}
