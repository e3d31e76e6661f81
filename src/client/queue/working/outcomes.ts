/** Buffers a worker's outcomes and lease extensions until its next request to the queue. */
import { QUEUE_ERROR_CHARACTERS_MAX, QUEUE_SETTLE_MAX } from "../../../wire/queue-settings.ts";
import type { QueueSettlement } from "../core/lease-types.ts";
import { toRetryDelayMs } from "../core/message.ts";
import type { Extension } from "./leases.ts";

/** The most items in each list of a request. They keep it below the server's size limit, even if JSON escapes every character. */
const RECEIPTS_MAX = 1000;
const FAILURES_MAX = 50;

interface AttemptFailure {
  readonly receipt: string;
  readonly error: string;
  /** The name of the step from which the error came, if any. */
  readonly failedStep: string | undefined;
}

/** A failure as the request has it, with its error cut to the server's limit. */
interface SentFailure {
  readonly receipt: string;
  readonly error: string;
  readonly failedStep?: string;
}

export class Outcomes {
  readonly #ack: string[] = [];
  readonly #release: string[] = [];
  readonly #extend: Extension[] = [];
  readonly #retry: (SentFailure & { readonly delayMs?: number })[] = [];
  readonly #reject: SentFailure[] = [];

  get hasExtensions(): boolean {
    return this.#extend.length > 0;
  }

  /** Whether no outcome is waiting. Extensions may still be; see `hasExtensions`. */
  get isEmpty(): boolean {
    return this.count === 0;
  }

  /** The number of outcomes that are waiting. */
  get count(): number {
    return this.#ack.length + this.#release.length + this.#retry.length + this.#reject.length;
  }

  ack(receipt: string): void {
    this.#ack.push(receipt);
  }

  release(receipt: string): void {
    this.#release.push(receipt);
  }

  extend(extension: Extension): void {
    this.#extend.push(extension);
  }

  /** Fails an attempt. An invalid delay would make the server reject the whole request, including the outcomes of other jobs. */
  retry(failure: AttemptFailure, delayMs?: number): void {
    const wholeMs = toRetryDelayMs(delayMs);
    this.#retry.push({ ...toSentFailure(failure), ...(wholeMs !== undefined && { delayMs: wholeMs }) });
  }

  reject(failure: AttemptFailure): void {
    this.#reject.push(toSentFailure(failure));
  }

  /** Removes as much as one request can carry. Empty lists are left out. */
  take({ withExtensions }: { readonly withExtensions: boolean }): QueueSettlement {
    const lists = {
      ack: this.#ack.splice(0, RECEIPTS_MAX),
      release: this.#release.splice(0, RECEIPTS_MAX),
      extend: this.#extend.splice(0, withExtensions ? QUEUE_SETTLE_MAX : 0),
      retry: this.#retry.splice(0, FAILURES_MAX),
      reject: this.#reject.splice(0, FAILURES_MAX),
    };
    if (lists.extend.length > 0) {
      // Do not extend a lease that the same request acknowledges. The server would list its receipt as stale because of the extension, and
      // the worker would conclude that the ack had failed.
      const acknowledged = new Set(lists.ack);
      lists.extend = lists.extend.filter(({ receipt }) => !acknowledged.has(receipt));
    }
    return Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0));
  }
}

function toSentFailure({ receipt, error, failedStep }: AttemptFailure): SentFailure {
  return { receipt, error: error.slice(0, QUEUE_ERROR_CHARACTERS_MAX).toWellFormed(), ...(failedStep !== undefined && { failedStep }) };
}
