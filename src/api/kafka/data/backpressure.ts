/**
 * Makes Produce requests wait while the node can take no appends. The connection is not read meanwhile, which slows the producer down. A
 * rejection would instead lose the records of a producer with `acks=0`, and use up the retries of the others.
 *
 * A full disk may stay full, so only a request with `acks=0` waits for it. The others get the error, which tells their user what to do.
 */
import { isDiskFull } from "../../../io/disk/disk-space.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { sleep } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { KafkaContext } from "../handler.ts";
import { IDLE_MS_MAX, PRODUCE_WAIT_MS_MAX } from "../limits.ts";
import type { RequestBody } from "../wire/frames.ts";

const POLL_MS = 10;
const FULL_DISK_POLL_MS = 250;

/** Whether a request may go on waiting. */
export type MayWait = () => boolean;

export class Backpressure {
  /** Shared by all that wait, so that they go on in the order in which they came. Null if nothing waits. */
  #poll: Promise<boolean> | null = null;

  constructor(private readonly context: Pick<KafkaContext, "clock" | "engine" | "partitions">) {}

  get isHolding(): boolean {
    return this.#poll !== null;
  }

  /** A producer with `acks=0` closes its connection without waiting. Any other has then given up, and sends the request again. */
  limitOf({ acks, timeoutMs }: RequestBody<"Produce">, closed: AbortSignal): MayWait {
    const { clock } = this.context;
    const deadlineMs = clock.monotonicMs() + (acks === 0 ? IDLE_MS_MAX : Math.min(timeoutMs, PRODUCE_WAIT_MS_MAX));
    return () => clock.monotonicMs() < deadlineMs && (acks === 0 || !closed.aborted);
  }

  /** Resolves with false if the node is still busy at the end of the wait. */
  async waitForCapacity(mayWait: MayWait): Promise<boolean> {
    while (this.context.engine.isBusy) {
      if (!mayWait()) return false;
      this.#poll ??= this.#pause();
      if (!(await this.#poll)) return false;
    }
    return true;
  }

  /** Calls `submit` again whenever it has failed because the node was busy. */
  retry<Result>(submit: () => MaybePromise<Result>, mayWait: MayWait, waitsForDisk: boolean): MaybePromise<Result> {
    const again = (error: unknown): Promise<Result> => {
      const resubmit = () => this.retry(submit, mayWait, waitsForDisk);
      if (waitsForDisk && isDiskFull(error) && mayWait()) return sleep(this.context.clock, FULL_DISK_POLL_MS).then(resubmit);
      if (!isPicoError(error, "unavailable") || !this.context.engine.isBusy) throw error;
      return this.waitForCapacity(mayWait).then((hasCapacity) => (hasCapacity ? resubmit() : Promise.reject(error)));
    };
    try {
      const result = submit();
      return result instanceof Promise ? result.catch(again) : result;
    } catch (error) {
      return again(error);
    }
  }

  /** Resolves with false if this node may have been replaced, so that its clients should look for the new leaders. */
  async #pause(): Promise<boolean> {
    await sleep(this.context.clock, POLL_MS);
    const [ownership] = await Promise.allSettled([this.context.partitions.confirmOwnership()]);
    this.#poll = null;
    return ownership.status === "fulfilled";
  }
}
