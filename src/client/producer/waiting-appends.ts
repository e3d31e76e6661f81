/**
 * Retries the appends of one handle that a node has rejected without any effect, as it does while it stops, and keeps them in order.
 *
 * - Normally each append is sent at once, whatever else is in flight.
 * - From a rejection until no append is left, only the oldest is sent. New appends and a close wait behind the others.
 * - A program that keeps appending faster than that would never catch up. Its appends overlap even without an outage, and so have no order
 *   to keep. They are then all sent at once.
 */
import { checkSignal } from "../core/arguments/option-names.ts";
import { unlessAborted } from "../core/errors/abort.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import { CLIENT_RETRY_TOTAL_MS } from "../core/limits.ts";
import { allowsRetries, type RetryBudget } from "../core/retry.ts";
import { isBriefRejection } from "../http/error-response.ts";
import type { HttpRequest, Transport } from "../http/transport.ts";

/** After the outage, the backlog must be shorter each time that this many new appends have joined it. */
const CATCH_UP_APPENDS = 100;

type AppendTerms = Pick<HttpRequest, "isRepeatable" | "signal">;

interface Call {
  /** Ends the call's wait for its turn. Null if it has not waited. */
  wake: (() => void) | null;
}

export class WaitingAppends {
  readonly #transport: Transport;
  /** The calls that have not ended, oldest first. */
  readonly #calls = new Set<Call>();
  #isTakingTurns = false;
  /** The size of the backlog at the last check, and the appends that have joined since. Null until the outage is over. */
  #catchUp: { readonly backlog: number; joinedCount: number } | null = null;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Calls `attempt` in its turn, and again for as long as that is safe and within the retry limits. */
  async send<T>({ isRepeatable, signal }: AppendTerms, attempt: () => Promise<T>): Promise<T> {
    const call: Call = { wake: null };
    this.#calls.add(call);
    if (this.#catchUp !== null) this.#catchUp.joinedCount += 1;
    let budget: RetryBudget | null = null;
    let waitedMs: number | null = null;
    try {
      for (;;) {
        if (this.#isTakingTurns) waitedMs = await this.#waitForTurn(call, signal);
        try {
          const result = await (isRepeatable ? this.#transport.repeat(attempt, signal) : attempt());
          if (this.#isTakingTurns && waitedMs !== null) this.#noteProgress();
          return result;
        } catch (error) {
          if (isRepeatable || !this.#shouldRetry(error)) throw error;
          this.#isTakingTurns = true;
          this.#catchUp = null;
          // The wait counts, or else each append of the backlog would add the whole limit to a long outage.
          const { totalMs = CLIENT_RETRY_TOTAL_MS } = this.#transport.retry;
          budget ??= this.#transport.budget({ totalMs: totalMs - (waitedMs ?? 0) });
          await budget.again(error, signal);
        }
      }
    } finally {
      this.#calls.delete(call);
      if (this.#calls.size === 0) this.#endTurns();
      else if (this.#isTakingTurns) this.#oldest?.wake?.();
    }
  }

  get #oldest(): Call | undefined {
    return this.#calls.values().next().value;
  }

  /** A refused connection is retried only after some node has responded, so that an append to a wrong address fails at once. */
  #shouldRetry(error: unknown): boolean {
    if (!isStreamError(error) || !error.isRetryable || error.isOutcomeUnknown || !allowsRetries(this.#transport.retry)) return false;
    if (error.code !== "transport") return isBriefRejection(error);
    const wasRedirected = error.address !== null && error.address !== this.#transport.origin;
    return this.#isTakingTurns || wasRedirected;
  }

  /** Returns how long the call has waited, in milliseconds. */
  async #waitForTurn(call: Call, signal: AbortSignal | undefined): Promise<number> {
    if (call === this.#oldest) return 0;
    const { clock } = this.#transport.seams;
    const startMs = clock.monotonicMs();
    const turn = new Promise<void>((resolve) => {
      call.wake = resolve;
    });
    await unlessAborted(turn, checkSignal({ signal }), (aborted) => this.#transport.abortReason(aborted, false));
    return clock.monotonicMs() - startMs;
  }

  #noteProgress(): void {
    this.#catchUp ??= { backlog: this.#calls.size, joinedCount: 0 };
    if (this.#catchUp.joinedCount < CATCH_UP_APPENDS) return;
    if (this.#calls.size < this.#catchUp.backlog) this.#catchUp = { backlog: this.#calls.size, joinedCount: 0 };
    else this.#endTurns();
  }

  #endTurns(): void {
    this.#isTakingTurns = false;
    this.#catchUp = null;
    for (const { wake } of this.#calls) wake?.();
  }
}
