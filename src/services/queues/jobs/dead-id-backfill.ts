/**
 * Restores the rows of `DeadIds` that release 0.11.0 has evicted, by reading the dead letters once. Without its row, a letter would be
 * redriven although a newer job has taken its id.
 *
 * An earlier takeover is found only if the newer job is unfinished, is dead too, or has ended within `deduplicationMs`.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { supports } from "../../../metadata/commands/features.ts";
import type { QueueContext } from "../core/context.ts";
import { sentIdDigestOf } from "../core/endings/ending-job.ts";
import type { DeadLetterReader } from "../dead-letters/reader.ts";
import { fromDeadLetter, hasCopyId } from "../definitions/record-headers.ts";

/** Release 0.11.0 has evicted no row from a smaller table. */
const EVICTION_ROW_COUNT = 10_000;

export class DeadIdBackfill {
  #isNeeded: boolean;
  #running: Promise<void> | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly letters: DeadLetterReader,
  ) {
    const { deadIds, config } = context.state;
    this.#isNeeded = deadIds.size >= EVICTION_ROW_COUNT && config.hasAllDeadIds !== true;
  }

  get isNeeded(): boolean {
    return this.#isNeeded;
  }

  /** Resolves once each dead letter with an id has its row. After a failure, the next call starts again. */
  async complete(): Promise<void> {
    if (!this.#isNeeded) return;
    this.#running ??= this.#readLetters().finally(() => {
      this.#running = null;
    });
    await this.#running;
  }

  async #readLetters(): Promise<void> {
    const { state, store } = this.context;
    for await (const { listed } of this.letters.pages(null, await this.letters.index.readTails())) {
      for (const letter of listed) this.#note(letter);
      await store();
    }
    this.#isNeeded = false;
    // While a node of 0.11.0 is live, it may take the queue over and evict rows again.
    if (supports(this.context.view, "queueRecord10")) state.configure({ ...state.config, hasAllDeadIds: true });
    await store();
  }

  #note(letter: StoredRecord): void {
    const { deadIds, ids } = this.context.state;
    const { record } = fromDeadLetter(letter);
    const digest = sentIdDigestOf(record);
    if (digest === null) return;
    deadIds.noteDeath(digest);
    // This job has taken the id from any older letter that has it.
    if (!hasCopyId(record)) deadIds.noteNewJob(digest, record.timestampMs);
    for (const { timestampMs } of ids.takenBy(digest)) deadIds.noteNewJob(digest, timestampMs);
  }
}
