/**
 * The proof that this node was not fenced a moment ago, before an answer leaves that tells what it knows as an owner.
 *
 * A heartbeat that was taken is one until the failover limit less a second has passed since before it was sent: nobody
 * fences sooner. Beyond that, with the database away or this process just woken, a segment of the own WAL is one that was sent
 * less than a second ago and is durable with all below: a tombstone would have refused it, and whoever put one there ends
 * this registration only 1.5 s later. So a dead database stops no reads. Ages go by whichever clock moved more.
 *
 * Two nodes so never tell different things at one time, with two exceptions: the time between the last look at the clocks and
 * the write to the socket, and a virtual machine that was paused with both its clocks standing still. That one takes its last
 * proof for as young as it was before the pause, until the rest of its time has passed or the next heartbeat is refused.
 */
import { type Clock, settlesWithin } from "../lib/clock.ts";
import { ageMs, type SentAt } from "../lib/clock-reading.ts";
import { messageOf, type PicoError, unavailable } from "../lib/errors.ts";
import { ANSWER_PROOF_MS, FENCE_DOUBT_MARGIN_MS } from "../lib/limits.ts";
import type { AnswerGate } from "../streams/ownership-gate.ts";

/** How long a response waits for proof that this node is not fenced. */
export const ANSWER_PROOF_WAIT_MS = 5000;

export interface AnswerProofOptions {
  readonly clock: Clock;
  /** Of this registration: others fence it no sooner after its last heartbeat. */
  readonly failoverTimeoutMs: number;
  /** When the last heartbeat that was taken had been sent; null before the first. */
  readonly lastHeartbeat: () => SentAt | null;
  /** When the newest durable segment of the own WAL had been sent. */
  readonly provenAt: () => SentAt;
  /** Sends a segment, shared by all who ask meanwhile; resolves when it is durable. */
  readonly prove: () => Promise<void>;
}

/** A heartbeat that comes first is as good: how often it is looked for. */
const LOOK_MS = 100;

export class AnswerProof implements AnswerGate {
  readonly #options: AnswerProofOptions;
  readonly #heartbeatGoodMs: number;

  constructor(options: AnswerProofOptions) {
    this.#options = options;
    this.#heartbeatGoodMs = options.failoverTimeoutMs - FENCE_DOUBT_MARGIN_MS;
  }

  get isOpen(): boolean {
    const { clock, lastHeartbeat, provenAt } = this.#options;
    const heartbeat = lastHeartbeat();
    if (heartbeat !== null && ageMs(heartbeat, clock) < this.#heartbeatGoodMs) return true;
    return ageMs(provenAt(), clock) < ANSWER_PROOF_MS;
  }

  async whenOpen(): Promise<void> {
    const { clock } = this.#options;
    const giveUpAtMs = clock.monotonicMs() + ANSWER_PROOF_WAIT_MS;
    while (!this.isOpen) {
      const leftMs = giveUpAtMs - clock.monotonicMs();
      if (leftMs <= 0) throw unproven("neither the database nor the write-ahead log answers in time");
      await this.#proveFor(Math.min(leftMs, LOOK_MS));
    }
  }

  /** Returns when a proof has come, or after `waitMs`. */
  async #proveFor(waitMs: number): Promise<void> {
    const { clock, prove } = this.#options;
    try {
      const proof = prove();
      if (await settlesWithin(clock, proof, waitMs)) await proof;
    } catch (error) {
      throw unproven(messageOf(error), error);
    }
  }
}

function unproven(reason: string, cause?: unknown): PicoError {
  return unavailable(`whether this node still owns the stream cannot be shown now: ${reason}`, { cause });
}
