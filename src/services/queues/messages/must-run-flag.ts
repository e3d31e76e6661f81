/**
 * Keeps the view's mark that a queue must run even if no client uses it. Nodes load the marked queues without a request, and keep loading
 * them. So with a missing mark, as after a restore, the queue's work would stop at the next restart. With a mark that has outlived its
 * reasons, an idle queue would never leave memory.
 */
import type { Clock } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { MUST_RUN_OPTION, mustRun } from "../directory.ts";

interface RunMarkDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly queue: string;
  readonly queueId: number;
  /** Resolves when the queue's state is durable. */
  store(): Promise<void>;
}

export class RunMark {
  readonly #reasons: (() => boolean)[] = [];
  /** The number of `setFor` calls whose work has not ended. */
  #holdCount = 0;
  /**
   * This coordinator's command that sets the mark, unless a removal has followed. The view does not prove the mark, because a command that
   * removes it may be in flight.
   */
  #setting: Promise<void> | null = null;
  #isRemoving = false;

  constructor(private readonly deps: RunMarkDeps) {}

  /** The queue keeps its mark for as long as `applies` returns true. */
  addReason(applies: () => boolean): void {
    this.#reasons.push(applies);
  }

  /** Sets the mark, and then runs the work that gives the queue a reason for it. Only the first of many calls costs a command. */
  async setFor<Result>(work: () => Result | Promise<Result>): Promise<Result> {
    this.#holdCount += 1;
    try {
      await this.#set();
      return await work();
    } finally {
      this.#holdCount -= 1;
    }
  }

  /** Makes the view's mark agree with the reasons. */
  async keepUp(): Promise<void> {
    const wasNeeded = this.#isNeeded;
    if (wasNeeded === this.#isShown) return;
    // The mark may go only once the end of its last reason is durable.
    await this.deps.store();
    if (this.#holdCount > 0 || this.#isRemoving || this.#isNeeded !== wasNeeded) return;
    this.#setting = null;
    if (this.#isNeeded) await this.setFor(() => {});
    else await this.#remove();
  }

  /** Whether the queue has neither a reason nor the mark. */
  get isUnused(): boolean {
    return !this.#isNeeded && !this.#isShown;
  }

  get #isNeeded(): boolean {
    return this.#holdCount > 0 || this.#reasons.some((applies) => applies());
  }

  get #isShown(): boolean {
    return mustRun(this.deps.metadata.view.streamById(this.deps.queueId));
  }

  #set(): Promise<void> {
    this.#setting ??= this.#propose(true).catch((error: unknown) => {
      this.#setting = null;
      throw error;
    });
    return this.#setting;
  }

  async #remove(): Promise<void> {
    this.#isRemoving = true;
    try {
      await this.#propose(null);
    } finally {
      this.#isRemoving = false;
    }
  }

  async #propose(value: true | null): Promise<void> {
    const { clock, metadata, queue, queueId: scopeId } = this.deps;
    const proposal = metadata.propose({ type: "set_options", scopeId, options: { [MUST_RUN_OPTION]: value }, retention: {} });
    const outcome = await awaitOutcome(clock, proposal, queue);
    if (!outcome.applied) throw unavailable(`queue ${JSON.stringify(queue)} cannot be changed now (${outcome.code})`);
  }
}
