/**
 * Keeps the files that a node encodes within its memory, whether they hold new records or rewrite a table. All follow the same rules:
 *
 * - Input is read in pieces: a page of records, or a row group.
 * - Output is held until it is stored, so a file ends at its budget, and another follows.
 * - A piece cannot be smaller than a record, and takes several times its size to encode. So whatever is large takes turns.
 * - A row that would not fit even alone fails its file, instead of the node.
 */
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../../domain/memory/memory-budgets.ts";
import { Semaphore } from "../../../lib/async/semaphore.ts";
import { MIB } from "../../../lib/units.ts";

/** A larger piece of input needs the turn. A row group of ordinary records is smaller. */
export const LARGE_INPUT_BYTES = 5 * MIB;

export class FileMemory {
  readonly #turns = new Semaphore(1);

  constructor(readonly budgets: MemoryBudgets = AMPLE_BUDGETS) {}

  /** The result does not hold the turn yet. */
  newTurn(): Turn {
    return new Turn(this.#turns);
  }
}

/** The right to hold something large. Only one file of the node has it at a time. Taking or releasing it twice does nothing. */
export class Turn {
  #isHeld = false;

  constructor(private readonly turns: Semaphore) {}

  /** Returns false if that would need a wait. */
  tryTake(): boolean {
    this.#isHeld ||= this.turns.tryAcquire();
    return this.#isHeld;
  }

  /** Returns without the turn if `stopping` aborts first. */
  async take(stopping: AbortSignal): Promise<void> {
    this.#isHeld ||= await this.turns.acquire(stopping);
  }

  release(): void {
    if (this.#isHeld) this.turns.release();
    this.#isHeld = false;
  }
}
