/**
 * Decides what a request with several steps reports if one of them fails, as when its coordinator ends. A 503 says that nothing was done,
 * so nodes and clients repeat the request, and a second purge would discard the jobs that were sent after the first.
 *
 * | how much of the change is stored | the request gets |
 * | --- | --- |
 * | certainly nothing | the step's error |
 * | all of it | its result |
 * | perhaps a part | `unknown_outcome` in place of a 503 |
 */
import { isPicoError } from "../../lib/errors.ts";
import { afterPossibleEffect } from "../../wire/error-table.ts";
import type { StateLog } from "./state-log.ts";

/** What the steps of a request report. Work that the coordinator would do anyway, such as reading ahead, does not count. */
export interface Effects {
  /** Call it before changing the coordinator's state, and await nothing in between. */
  noteStateChange(): void;
  /** Records that another stream or coordinator may be changed. */
  noteExternalChange(): void;
}

/** For work that is repeated until it succeeds, whatever its error. */
export const UNTRACKED: Effects = { noteStateChange() {}, noteExternalChange() {} };

interface TrackedChangeDeps {
  readonly log: Pick<StateLog<never>, "tail" | "whenDurable" | "isDurableBefore" | "mayStore">;
  readonly ended: AbortSignal;
  /** Starts to write what has changed, unless the coordinator has ended. */
  readonly write: () => void;
}

export class TrackedChange<Result> implements Effects {
  /** The first record of the log that can hold a part of the change. */
  #firstOffset: number | null = null;
  #hasExternalChange = false;
  #completed: { readonly result: Result; readonly endOffset: number } | null = null;

  constructor(private readonly deps: TrackedChangeDeps) {}

  noteStateChange(): void {
    this.#firstOffset ??= this.deps.log.tail;
  }

  noteExternalChange(): void {
    this.#hasExternalChange = true;
  }

  /** Writes the rest of the change. Once that is durable, the result stands even if a later step fails. */
  complete(result: Result): Result {
    const { log, ended, write } = this.deps;
    if (ended.aborted || this.#firstOffset === null) return result;
    write();
    // Without a record, nothing shows that this coordinator's state was current.
    if (log.tail > this.#firstOffset) this.#completed = { result, endOffset: log.tail };
    return result;
  }

  async outcomeAfter(error: unknown): Promise<Result> {
    if (!isPicoError(error)) throw error;
    const { log, write } = this.deps;
    if (this.#firstOffset !== null) {
      write();
      await Promise.allSettled([log.whenDurable()]);
      if (this.#completed !== null && log.isDurableBefore(this.#completed.endOffset)) return this.#completed.result;
      if (log.mayStore(this.#firstOffset)) throw afterPossibleEffect(error);
    }
    throw this.#hasExternalChange ? afterPossibleEffect(error) : error;
  }
}
