/**
 * Cancels or redrives the jobs that filters find.
 *
 * It finds all of them before it changes any. So it never meets what its own changes cause, such as a redriven job that has died again, or
 * the job that an application sends in place of a cancelled one.
 */
import type { PicoQueue } from "../../../client/queue/queue.ts";
import { hashKey, partitionOf } from "../../../domain/key-hash.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { ListedState } from "../../../wire/jobs.ts";
import { QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import { printNote } from "../../framework/print-note.ts";
import { EXIT_CODE_INTERRUPTED, OutputClosed, type ProgramProcess } from "../../framework/program-process.ts";
import { printLines } from "../../output/stream-lines.ts";
import { type GivenFilters, noteSkipped } from "./filter-flags.ts";

const MATCHES_MAX = 1_000_000;
/** A *lane* changes its jobs one after another. */
const LANE_COUNT = 32;

export interface Selection {
  /** The word for the count on stderr. */
  readonly change: "cancelled" | "redriven";
  readonly filters: GivenFilters;
  /** Null for all states. */
  readonly state: ListedState | null;
}

export class MatchChanger {
  /** The first interrupt or error starts no more requests. */
  readonly #stopping = new AbortController();
  /** The second interrupt gives up those in flight. */
  readonly #abandoning = new AbortController();
  readonly #counts = { found: 0, started: 0, changed: 0, unchanged: 0 };

  constructor(
    private readonly self: ProgramProcess,
    private readonly queue: PicoQueue,
    private readonly selection: Selection,
  ) {}

  /** Resolves with the exit code. It prints what it has done, however it ends. */
  async run(): Promise<number> {
    let isInterrupted = false;
    this.self.onStopSignal(() => {
      if (isInterrupted) this.#abandoning.abort();
      isInterrupted = true;
      this.#stopping.abort();
    });
    try {
      const lanes = await this.#findLanes();
      await Promise.all(lanes.map((refs) => this.#changeInTurn(refs).catch((error: unknown) => this.#stopping.abort(error))));
      this.#stopping.signal.throwIfAborted();
      return 0;
    } catch (error) {
      if (isInterrupted) return EXIT_CODE_INTERRUPTED;
      throw error;
    } finally {
      this.#report();
    }
  }

  /** Returns the references of each lane. Dead letters with the same key share a lane, so that they are redriven in their order. */
  async #findLanes(): Promise<string[][]> {
    const { change, filters, state } = this.selection;
    const options = { ...filters, ...(state !== null && { state }), pageSize: QUEUE_RECEIVE_MAX, signal: this.#stopping.signal };
    const lanes = Array.from({ length: LANE_COUNT }, (): string[] => []);
    const found = new Set<string>();
    // The states are listed in turn, so one pass misses a job that moves to an earlier one meanwhile, as when its delay ends.
    const passCount = state === null ? 2 : 1;
    for (let pass = 1; pass <= passCount; pass++) {
      const onSkipped = pass === passCount ? noteSkipped(this.self) : () => {};
      for await (const { ref, message } of this.queue.jobs({ ...options, onSkipped })) {
        if (found.has(ref)) continue;
        if (found.size === MATCHES_MAX) {
          throw new PicoError("bad_request", `more than ${MATCHES_MAX.toLocaleString("en-US")} jobs match; narrow the filter`);
        }
        const key = change === "redriven" ? message?.key : null;
        lanes[partitionOf(key ? hashKey(key) : found.size, LANE_COUNT)]?.push(ref);
        found.add(ref);
      }
    }
    this.#counts.found = found.size;
    return lanes;
  }

  async #changeInTurn(refs: readonly string[]): Promise<void> {
    const { signal } = this.#abandoning;
    for (const ref of refs) {
      if (this.#stopping.signal.aborted) return;
      this.#counts.started += 1;
      const job = this.queue.job(ref);
      // Someone else may have redriven the job by now, and a plain retry would then end its sleeps and waits.
      const hasChanged =
        this.selection.change === "cancelled" ? await job.cancel({ signal }) : (await job.retryAndDescribe({ signal }, "dead")) !== null;
      this.#counts[hasChanged ? "changed" : "unchanged"] += 1;
      if (hasChanged) await this.#print(ref);
    }
  }

  /** A reader such as `head` must not end the command halfway. */
  async #print(ref: string): Promise<void> {
    try {
      await printLines(this.self, [ref]);
    } catch (error) {
      if (!(error instanceof OutputClosed)) throw error;
    }
  }

  #report(): void {
    const { change } = this.selection;
    const { found, started, changed, unchanged } = this.#counts;
    this.self.errors.write(`${change}=${changed}\n`);
    const others = [
      { count: unchanged, fate: change === "cancelled" ? "had already ended" : "had already left the dead letters" },
      { count: started - changed - unchanged, fate: `may not have been ${change}, because the request failed` },
      { count: found - started, fate: "had not been reached when the command stopped" },
    ];
    for (const { count, fate } of others) {
      if (count > 0) printNote(this.self, `${count} of ${found} matching jobs ${fate}`);
    }
  }
}
