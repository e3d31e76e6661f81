/**
 * The results that a worker sends with a receive. As in a batch of reports, a single item causes no error. One that cannot be taken is
 * missing from the response's `finished`, and the worker gets the error when it reports that result by itself.
 */
import type { Static } from "@sinclair/typebox";
import { isJson } from "../../../../lib/encoding/json-text.ts";
import { invalidBody } from "../../../../lib/errors.ts";
import type { Account } from "../../../../services/auth/account.ts";
import type { JobResult } from "../../../../services/queues/definitions/queue-service.ts";
import { RECEIVE_RESULT_BYTES_MAX } from "../../../../wire/queue-settings.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";
import type { Receive } from "../../../../wire/schemas/queues.ts";

/** What the body of a report has besides the receipt and the result. */
const REPORT_FRAME_BYTES = '{"receipt":"","seq":0,"result":}'.length;

/**
 * Applies the token's limits as if each result were a report of its own. Disposing of it refunds the results that have not been stored,
 * because the worker will send those again.
 */
export class AdmittedResults implements Disposable {
  readonly items: readonly JobResult[];
  /** The results that have been charged, and are not known to be stored. */
  readonly #unconfirmed = new Map<string, JobResult>();

  private constructor(
    private readonly account: Account | undefined,
    results: readonly JobResult[],
  ) {
    for (const result of results) {
      // `finished` has only receipts, so it could not tell which of two results with the same receipt must be paid for.
      if (this.#unconfirmed.has(result.receipt) || !isValid(result)) continue;
      if (account === undefined || account.tryAdmitEntry(reportBytesOf(result))) this.#unconfirmed.set(result.receipt, result);
    }
    this.items = [...this.#unconfirmed.values()];
  }

  /** Returns null if the request has no results. */
  static of(account: Account | undefined, { results, ack }: Static<typeof Receive>): AdmittedResults | null {
    if (!results?.length) return null;
    const acknowledged = new Set(ack);
    const repeated = results.find(({ receipt }) => acknowledged.has(receipt));
    if (repeated !== undefined) {
      const problem = `the receipt ${quoteInput(repeated.receipt)} is in both results and ack, which could lose its result`;
      throw invalidBody(`${problem}; leave it out of ack`);
    }
    return new AdmittedResults(account, results);
  }

  /** Notes which results are stored, and returns the response's member that lists them. */
  confirm(finished: readonly string[] = []): { readonly finished: readonly string[] } {
    for (const receipt of finished) this.#unconfirmed.delete(receipt);
    return { finished };
  }

  [Symbol.dispose](): void {
    for (const result of this.#unconfirmed.values()) this.account?.withdraw("append", reportBytesOf(result));
  }
}

/** A report is UTF-8, and so cannot have half of a surrogate pair. `json` can, because it arrives as a JSON string with escapes. */
function isValid({ json }: JobResult): boolean {
  return Buffer.byteLength(json) <= RECEIVE_RESULT_BYTES_MAX && json.isWellFormed() && isJson(json);
}

function reportBytesOf({ receipt, json }: JobResult): number {
  return REPORT_FRAME_BYTES + Buffer.byteLength(receipt) + Buffer.byteLength(json);
}
