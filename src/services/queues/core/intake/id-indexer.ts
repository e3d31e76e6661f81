/**
 * Reads the records of the ingested jobs that have no row in `unfinishedIds`, and adds their ids. The queue's `idIndex` says whether that
 * is needed:
 * - It is absent in a queue that an earlier release has left. The source is paused until the jobs are read, because a new job could repeat
 *   one of them.
 * - It is `partial` if the table has been full, a part of the WAL was lost, or a record is corrupt. The source goes on, so that no queue
 *   stalls for its ids. The jobs are read once the table has room.
 *
 * The rows are stored as they are found, and `complete` only at the end. So after a crash, the next coordinator reads the rest.
 */
import { isPicoError, PicoError } from "../../../../lib/errors.ts";
import { toRejection } from "../../../../wire/error-table.ts";
import { BLOCK_OFFSETS } from "../../state/entries/delayed-blocks.ts";
import type { Position } from "../../state/entries/entry.ts";
import { chunksOf } from "../../state/format/state-table.ts";
import { isNearIdsMax } from "../capacity.ts";
import type { QueueContext } from "../context.ts";
import { NEVER } from "../task.ts";
import { noteUnfinishedId } from "./unfinished-id.ts";

const PAGE_JOBS = 1000;
const UNSTORED_ROWS_MAX = 10_000;
const RETRY_MS = 1000;
/** A corrupt record stays so until someone repairs it, and each attempt reads all jobs without ids again. */
const CORRUPT_RETRY_MS = 10 * 60_000;

export class IdIndexer {
  #running: Promise<void> | null = null;
  #failure: PicoError | null = null;
  /** In monotonic time. */
  #retryAtMs = 0;

  constructor(private readonly context: QueueContext) {}

  get pausesSource(): boolean {
    return this.context.state.config.idIndex === undefined;
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  /** Why the last read has failed, if it has. */
  get failure(): string | null {
    return this.#failure === null ? null : toRejection(this.#failure).message;
  }

  get stall(): string | null {
    if (this.#failure === null || !this.pausesSource) return null;
    return `the queue starts no new jobs until it has read the ids of its waiting ones: ${this.failure}`;
  }

  /** The time until a read that has failed is tried again. */
  get retryInMs(): number {
    return this.#failure !== null && !this.isRunning && this.#isNeeded ? this.#retryAtMs - this.context.clock.monotonicMs() : NEVER;
  }

  get #isNeeded(): boolean {
    const { config, unfinishedIds } = this.context.state;
    return config.idIndex === "partial" ? !isNearIdsMax(unfinishedIds.size, unfinishedIds.sizeMax) : this.pausesSource;
  }

  /** Starts to read if that is due. Returns the read in progress, which does not reject, or null if there is none. */
  start(): Promise<void> | null {
    const { state, clock, inBackground, react } = this.context;
    if (this.#running !== null || !this.#isNeeded || clock.monotonicMs() < this.#retryAtMs) return this.#running;
    if (!state.hasIngestedJobs) {
      state.configure({ ...state.config, idIndex: "complete" });
      return null;
    }
    const reading = this.#readAll().then(
      () => {
        this.#failure = null;
      },
      (error: unknown) => {
        if (!isPicoError(error)) throw error;
        this.#failure = error;
        this.#retryAtMs = clock.monotonicMs() + (error.code === "corrupt" ? CORRUPT_RETRY_MS : RETRY_MS);
      },
    );
    inBackground(reading);
    this.#running = Promise.allSettled([reading]).then(() => {
      this.#running = null;
      react();
    });
    return this.#running;
  }

  async #readAll(): Promise<void> {
    const { state, clock, ended, store } = this.context;
    const { unfinishedIds } = state;
    const refusedBefore = unfinishedIds.refusedCount;
    let corruption: PicoError | null = null;
    for (const positions of chunksOf(this.#positionsWithoutRow(), PAGE_JOBS)) {
      corruption = (await this.#readPage(positions)) ?? corruption;
      if (ended.aborted) return;
      if (unfinishedIds.refusedCount > refusedBefore) break;
      if (unfinishedIds.changedCount >= UNSTORED_ROWS_MAX) await store();
      // Reads from the cache never wait for I/O, so the loop would block other requests.
      else await new Promise<void>((resolve) => clock.soon(resolve));
    }
    const isComplete = corruption === null && unfinishedIds.refusedCount === refusedBefore;
    state.configure({ ...state.config, idIndex: isComplete ? "complete" : "partial" });
    await store();
    if (corruption !== null) throw corruption;
  }

  /** Skips corrupt records, and returns the error of one. */
  async #readPage(positions: readonly Position[]): Promise<PicoError | null> {
    const { records, nowMs } = this.context;
    let corruption: PicoError | null = null;
    for (const [position, record] of await records.loadForEntries(positions)) {
      if (record instanceof PicoError) {
        if (record.code !== "corrupt") throw record;
        corruption = record;
        continue;
      }
      // The job may have ended during the read.
      if (record !== "missing" && this.#lacksRow(position)) noteUnfinishedId(this.context, position, record, nowMs());
    }
    return corruption;
  }

  #lacksRow(position: Position): boolean {
    const { state } = this.context;
    return state.hasJobAt(position) && !state.unfinishedIds.has(position);
  }

  /**
   * Yields the positions in the order of their offsets. A job can change its form meanwhile, as from a bit to an entry, but keeps its
   * position. So this first lists the blocks of offsets that have any job, and looks at each offset only when it gets there.
   */
  *#positionsWithoutRow(): Generator<Position> {
    const { state } = this.context;
    for (const streamId of [...state.cursors.keys()]) {
      const bases = new Set<number>();
      for (const { base } of state.blocks.of(streamId)) bases.add(base);
      for (const { offset } of state.entries.of(streamId)) bases.add(offset - (offset % BLOCK_OFFSETS));
      for (const offset of state.deferred.offsetsIn(streamId)) bases.add(offset - (offset % BLOCK_OFFSETS));
      for (const base of Float64Array.from(bases).sort()) {
        for (let offset = base; offset < base + BLOCK_OFFSETS; offset++) {
          const position = { streamId, offset };
          if (this.#lacksRow(position)) yield position;
        }
      }
    }
  }
}
