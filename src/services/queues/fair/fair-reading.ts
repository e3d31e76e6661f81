/**
 * Decides how far a fair queue reads its source. Any job there may be the next, so the queue follows the tail even while no worker asks,
 * as far as the node's `FairBudget` allows. The jobs beyond that are *out of view*.
 */
import { settlesWithin } from "../../../lib/clock.ts";
import { QUEUE_LOOKAHEAD } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../messages/context.ts";
import type { Intake } from "../messages/intake.ts";
import type { FairBudget } from "./fair-budget.ts";

/** How long requests wait while a queue that has just been loaded, or made fair, reads its backlog. */
const FIRST_READ_WAIT_MS = 2000;
/** Every queue may read `QUEUE_LOOKAHEAD` jobs, and its last page takes it beyond that. One with more than this has a part of the budget. */
const LARGE_ENTRIES_MIN = 2 * QUEUE_LOOKAHEAD;

export class FairReading {
  #firstRead: Promise<unknown> | null = null;
  /** The queue is fair, or still has the entries that it read when it was. */
  #isInBudget = false;

  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    private readonly budget: FairBudget,
  ) {
    context.ended.addEventListener("abort", () => budget.remove(context), { once: true });
    this.noteUse();
  }

  /** Whether the queue should read more, although no worker may be waiting. */
  get wantsJobs(): boolean {
    const { state, ended } = this.context;
    if (!state.isFair || ended.aborted) return false;
    this.noteUse();
    return state.entries.awakeCount < QUEUE_LOOKAHEAD || this.budget.hasRoom(this.context);
  }

  /**
   * Whether the queue must stay in memory, and be loaded at a start. Otherwise the budget would not count the jobs that it has read, and
   * many queues could each fill it in turn, and later be loaded together.
   */
  get mustRun(): boolean {
    return this.#isInBudget && this.context.state.entries.awakeCount > LARGE_ENTRIES_MIN;
  }

  /** Tells the budget how much the queue uses now. A key takes about as much memory as an entry. */
  noteUse(): void {
    const { state, ended } = this.context;
    if (!state.isFair && !this.#isInBudget) return;
    if (!state.isFair) this.#firstRead = null;
    this.#isInBudget = !ended.aborted && (state.isFair || this.mustRun);
    const size = state.entries.awakeCount + state.entries.readyKeyCount;
    if (this.#isInBudget) this.budget.setUse(this.context, { size, isBehind: state.isFair && this.intake.isBehind });
    else this.budget.remove(this.context);
  }

  /**
   * Reads the jobs that were sent before the call, so that the caller sees one that is urgent. Only the first calls wait for a long backlog.
   * Later ones read one page, because a flood may arrive faster than the queue can follow it.
   */
  async catchUp(): Promise<void> {
    if (!this.wantsJobs) return;
    if (this.#firstRead === null) {
      const reading = this.intake.fill(() => !this.wantsJobs);
      this.context.inBackground(reading);
      this.#firstRead = settlesWithin(this.context.clock, reading, FIRST_READ_WAIT_MS);
    }
    await this.#firstRead;
    if (this.wantsJobs) await this.intake.fill(() => true);
  }
}
