/**
 * Allocates stream ids without a database round trip. The registration holds a reserved block of ids and proposes the next
 * reservation when half of the block is left. Ids are never reused, including those that a dead registration left unused.
 */

import { PROPOSAL_WAIT_MS, STREAM_IDS_PER_RESERVATION } from "../../../domain/limits.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";

/** Enough for all the creates that can pass `whenStocked` before the first of them takes its ids. */
const STOCK_MIN = STREAM_IDS_PER_RESERVATION / 8;

interface Block {
  next: number;
  readonly end: number;
}

export class StreamIdAllocator {
  readonly #blocks: Block[] = [];
  /** The reservation in progress. It never rejects. */
  #reserving: Promise<void> | null = null;

  constructor(private readonly metadata: Metadata) {}

  /** Adds a reserved block of `STREAM_IDS_PER_RESERVATION` ids starting at `first`. */
  add(first: number): void {
    this.#blocks.push({ next: first, end: first + STREAM_IDS_PER_RESERVATION });
  }

  /** Await it before `take`. If few ids are left, it waits a bounded time for the next block. */
  async whenStocked(clock: Clock): Promise<void> {
    const stock = this.#blocks.reduce((sum, { next, end }) => sum + end - next, 0);
    if (stock < STOCK_MIN && this.metadata.registration !== null) await settlesWithin(clock, this.#reserve(), PROPOSAL_WAIT_MS);
  }

  /** Returns the next id. Throws `unavailable` if the reserved ids ran out before the database granted more. */
  take(): number {
    const block = this.#blocks[0];
    if (block === undefined) {
      if (this.metadata.registration === null) throw unavailable("this node is starting");
      void this.#reserve();
      throw unavailable("this node is waiting for the database to reserve more stream ids");
    }
    const streamId = block.next++;
    if (block.next === block.end) this.#blocks.shift();
    if (this.#blocks.length <= 1 && (this.#blocks[0]?.next ?? block.end) >= block.end - STREAM_IDS_PER_RESERVATION / 2)
      void this.#reserve();
    return streamId;
  }

  #reserve(): Promise<void> {
    this.#reserving ??= this.metadata.propose({ type: "reserve_ids" }).outcome.then(
      (outcome) => {
        this.#reserving = null;
        const first = outcome.applied ? outcome.details.firstStreamId : undefined;
        if (first !== undefined) this.add(first);
      },
      () => {
        this.#reserving = null;
      },
    );
    return this.#reserving;
  }
}
