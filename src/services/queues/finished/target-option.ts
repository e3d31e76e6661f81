/**
 * Keeps the option `finishedJobs` of the queue's hidden stream equal to the setting. An erasure of the target finds the queue by it, and
 * waits for the records that are on their way. Setting it needs the database, and jobs must end without that, so nothing waits for it.
 */
import { unavailable } from "../../../lib/errors.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { QueueContext } from "../core/context.ts";
import { type QueueTask, withoutTimer } from "../core/task.ts";
import { FINISHED_JOBS_OPTION, recordedFinishedJobsOf } from "../definitions/directory.ts";

export class TargetOption {
  /** The value of the latest command, which is not repeated before the next upkeep. Undefined if there has been none. */
  #proposed: string | null | undefined;
  #isReadOnly = false;

  constructor(
    private readonly context: QueueContext,
    private readonly metadata: Metadata,
  ) {}

  get isOutdated(): boolean {
    const { view, queueId } = this.context;
    const entry = view.streamById(queueId);
    return !this.#isReadOnly && entry !== null && recordedFinishedJobsOf(entry) !== this.#target;
  }

  get #target(): string | null {
    return this.context.state.config.settings.finishedJobs || null;
  }

  start(isOpenedBackup: boolean): void {
    this.#isReadOnly = isOpenedBackup;
    this.follow();
  }

  follow(): void {
    if (this.#proposed === this.#target) return;
    this.#proposed = this.#target;
    // If the view agrees, an earlier command may still be in flight. The upkeep corrects that.
    if (this.isOutdated) this.context.inBackground(this.#set(this.#target));
  }

  retry(): void {
    this.#proposed = undefined;
    this.follow();
  }

  async #set(target: string | null): Promise<void> {
    const { clock, queue, queueId } = this.context;
    // Null removes an option.
    const options = { [FINISHED_JOBS_OPTION]: target };
    const proposal = this.metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} });
    const outcome = await awaitOutcome(clock, proposal, queue);
    if (!outcome.applied) throw unavailable(`the queue ${queue} cannot be changed now (${outcome.code})`);
  }
}

export const recordTarget: QueueTask<TargetOption> = {
  start: (option, { isOpenedBackup }) => option.start(isOpenedBackup),
  needs: (option) => (option.isOutdated ? "upkeep" : "nothing"),
  react: withoutTimer((option) => option.follow()),
  keepUp: (option) => option.retry(),
};
