/**
 * Watches the queue's source in the background, so that a waiting receive gets a job as soon as it is sent or becomes due. This class only
 * decides when to read. `Intake` does the reading, and its `fill` makes ready jobs of the records.
 *
 * The follower runs for as long as receives wait. In a fair queue, which orders jobs by priority and key, it always runs, because any job
 * of the source may be the next. It also runs while jobs wait for messages, even if every worker is busy. But for them it ingests only a
 * short backlog, and leaves a longer one to `intake/message-finder.ts`.
 */

import type { QueueContext } from "../context.ts";
import { EarlyIntake } from "../intake/early-intake.ts";
import type { Intake } from "../intake/intake.ts";
import type { Limiter } from "./limiter.ts";
import type { Receivers } from "./receivers.ts";

/** While receives wait, background work that has failed, such as a read of delayed jobs that are due, is tried again after this long. */
export const RETRY_MS = 1000;

interface SourceFollowerDeps {
  readonly intake: Intake;
  readonly limiter: Limiter;
  readonly receivers: Receivers;
}

export class SourceFollower {
  readonly early: EarlyIntake;
  #isFilling = false;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: SourceFollowerDeps,
  ) {
    this.early = new EarlyIntake(context, deps.intake, () => this.#isAwaited || this.#readsForTakers);
  }

  /** Starts the reads and long polls that are needed now. Returns after how many milliseconds to call it again. */
  react(nowMs: number): number {
    const { intake } = this.deps;
    const dueInMs = this.#followWithCursor(nowMs);
    if (this.context.state.entries.takers.count === 0) return dueInMs;
    this.early.listen();
    return Math.min(dueInMs, intake.messages.react(this.#wantsJobs && intake.stall === null));
  }

  #followWithCursor(nowMs: number): number {
    if (!this.#wantsJobs) return Number.POSITIVE_INFINITY;
    const { blocks } = this.context.state;
    const { intake } = this.deps;
    // Delayed jobs have no entries yet, and are only noted in blocks of offsets. When a block's time has come, its records must be read
    // again.
    const isBlockDue = blocks.nextDueAtMs <= nowMs;
    // That read starts only if there is also room in memory for those jobs, which `hasDueBlocks` checks.
    if (intake.hasDueBlocks && !this.#isFilling) this.#fillInBackground();
    // Wait for appends to the source, and read them when they come.
    intake.startLongPolls(() => this.#fill());
    // An append on this node need not even be durable first.
    this.early.listen();
    // A block that is due now is being read, or must wait for room. Check on it again soon.
    return isBlockDue ? RETRY_MS : blocks.nextDueAtMs - nowMs;
  }

  /** A fair queue reads even if no worker waits. `FairBudget` stops it when memory is used up. */
  get #wantsJobs(): boolean {
    return this.#isAwaited || this.context.state.isFair || this.#readsForTakers;
  }

  get #readsForTakers(): boolean {
    return this.context.state.entries.takers.count > 0 && this.deps.intake.hasShortBacklog;
  }

  get #isAwaited(): boolean {
    const { limiter, receivers } = this.deps;
    return receivers.size > 0 && !limiter.isReached;
  }

  /** Returns false if it has not tried to read. */
  async #fill(): Promise<boolean> {
    const { intake, receivers } = this.deps;
    // The workers may have left since the long poll began.
    if (this.context.ended.aborted || (receivers.size === 0 && !this.#wantsJobs)) return false;
    // The callback tells `fill` when to stop.
    await intake.fill(() => !this.#wantsJobs);
    return true;
  }

  #fillInBackground(): void {
    this.#isFilling = true;
    const filled = this.#fill().finally(() => {
      this.#isFilling = false;
    });
    this.context.inBackground(filled);
  }
}
