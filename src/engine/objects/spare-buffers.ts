/**
 * Keeps the buffers of stored objects for the next ones. Reusing a buffer saves a page fault for every 4 KiB, which costs more than
 * filling the page. Several are kept, because dedicated objects are stored side by side.
 */
import { OBJECT_BYTES_TARGET } from "../../domain/limits.ts";
import { freeBuffer } from "../../lib/memory.ts";

/** Pages that are never written cost nothing, and the next object may be a little larger. */
const GROWTH_ALLOWANCE = 1.25;
/** Room for the buffer of one full object, and for those of the smaller ones that are stored beside it. */
const SPARE_OBJECTS_MAX = 1.5;
const SPARES_MAX = 16;

export class SpareBuffers {
  /** Oldest first. */
  readonly #spares: Uint8Array[] = [];
  readonly #bytesMax: number;

  constructor(objectBytesTarget: number = OBJECT_BYTES_TARGET) {
    this.#bytesMax = SPARE_OBJECTS_MAX * objectBytesTarget;
  }

  /** Returns a buffer of at least this size, with any contents. */
  readonly allocate = (bytes: number): Uint8Array => {
    const [smallest] = this.#spares.filter(({ length }) => length >= bytes).sort((left, right) => left.length - right.length);
    if (smallest === undefined) {
      const grownBytes = Math.ceil(bytes * GROWTH_ALLOWANCE);
      this.#freeOldest(this.#bytesMax - grownBytes);
      return new Uint8Array(grownBytes);
    }
    this.#spares.splice(this.#spares.indexOf(smallest), 1);
    return smallest;
  };

  /** Takes a buffer that nothing uses any more. */
  keep(buffer: Uint8Array): void {
    this.#freeOldest(this.#bytesMax - buffer.length);
    this.#spares.push(buffer);
  }

  /** Call when no object is expected soon. */
  free(): void {
    for (const spare of this.#spares.splice(0)) freeBuffer(spare);
  }

  /** Leaves room for one more spare, and at most `keptBytesMax`. */
  #freeOldest(keptBytesMax: number): void {
    let keptBytes = this.#spares.reduce((sum, { length }) => sum + length, 0);
    while (keptBytes > keptBytesMax || this.#spares.length >= SPARES_MAX) {
      const oldest = this.#spares.shift();
      if (oldest === undefined) return;
      keptBytes -= oldest.length;
      freeBuffer(oldest);
    }
  }
}
