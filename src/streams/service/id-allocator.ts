/**
 * Allocates stream ids without a database round trip. The registration holds a reserved block of ids and proposes the next
 * reservation when half of the block is left. Ids are never reused, including those that a dead registration left unused.
 */
import { unavailable } from "../../lib/errors.ts";
import { STREAM_IDS_PER_RESERVATION } from "../../lib/limits.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";

interface Block {
  next: number;
  readonly end: number;
}

export class StreamIdAllocator {
  readonly #blocks: Block[] = [];
  #isReserving = false;

  constructor(private readonly metadata: Metadata) {}

  /** Adds a reserved block of `STREAM_IDS_PER_RESERVATION` ids starting at `first`. */
  add(first: number): void {
    this.#blocks.push({ next: first, end: first + STREAM_IDS_PER_RESERVATION });
  }

  /** Returns the next id. Throws `unavailable` if the reserved ids ran out before the database granted more. */
  take(): number {
    const block = this.#blocks[0];
    if (block === undefined) {
      this.#reserve();
      throw unavailable("this node has run out of reserved stream ids");
    }
    const streamId = block.next++;
    if (block.next === block.end) this.#blocks.shift();
    if (this.#blocks.length <= 1 && (this.#blocks[0]?.next ?? block.end) >= block.end - STREAM_IDS_PER_RESERVATION / 2) this.#reserve();
    return streamId;
  }

  #reserve(): void {
    if (this.#isReserving) return;
    this.#isReserving = true;
    this.metadata.propose({ type: "reserve_ids" }).outcome.then(
      (outcome) => {
        this.#isReserving = false;
        const first = outcome.applied ? outcome.details.firstStreamId : undefined;
        if (first !== undefined) this.add(first);
      },
      () => {
        this.#isReserving = false;
      },
    );
  }
}
