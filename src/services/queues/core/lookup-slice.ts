/**
 * Bounds the memory of the jobs that one request looks up together. Their lookups share reads, but each keeps its record until its work has
 * ended, and nothing tells the size of a record before it is read. So once the slice keeps too many bytes, further reads wait.
 *
 * The oldest unfinished work may always read. Work may therefore wait for work that began before it, but never for later work.
 */
import { MIB } from "../../../lib/units.ts";

/** The most jobs of a list that are looked up together. */
export const SLICE_JOBS_MAX = 200;
const SLICE_BYTES = 4 * MIB;

/** Counts the records that the work on one job keeps. */
export interface RecordHolder {
  hasRoom(): boolean;
  waitForRoom(): Promise<void>;
  keep(bytes: number): void;
}

export class LookupSlice {
  /** Oldest first. */
  readonly #unfinished = new Set<RecordHolder>();
  #keptBytes = 0;
  #nextEnd: PromiseWithResolvers<void> | null = null;

  /** `afterWait` may throw to end the work that has had to wait for room. */
  constructor(private readonly afterWait: () => void = () => {}) {}

  /** The result of `work` must not refer to a record. */
  async run<Result>(work: (holder: RecordHolder) => Promise<Result>): Promise<Result> {
    let ownBytes = 0;
    const holder: RecordHolder = {
      hasRoom: () => this.#keptBytes < SLICE_BYTES || this.#unfinished.values().next().value === holder,
      waitForRoom: async () => {
        while (!holder.hasRoom()) {
          this.#nextEnd ??= Promise.withResolvers();
          await this.#nextEnd.promise;
        }
        this.afterWait();
      },
      keep: (bytes) => {
        ownBytes += bytes;
        this.#keptBytes += bytes;
      },
    };
    this.#unfinished.add(holder);
    try {
      return await work(holder);
    } finally {
      this.#unfinished.delete(holder);
      this.#keptBytes -= ownBytes;
      this.#nextEnd?.resolve();
      this.#nextEnd = null;
    }
  }
}
