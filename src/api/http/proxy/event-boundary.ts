/**
 * Finds where a forwarded event stream may be ended: after a control event or a comment. A reader that received a data event
 * without its control event would receive that data again. A payload cannot imitate a boundary, because its lines start with `data:`.
 */

const BOUNDARY = /\n(?:event: control\n(?:[^\n]+\n)+|:\n)\n/g;

/** Longer than any control event. */
const TAIL_BYTES = 512;

export class EventBoundary {
  /** The last bytes passed on. The start of the stream is a boundary too. */
  #tail = "\n:\n\n";

  /** Records that `chunk` was passed on. */
  advance(chunk: Buffer): void {
    this.#tail = (this.#tail + chunk.toString("latin1", Math.max(0, chunk.length - TAIL_BYTES))).slice(-TAIL_BYTES);
  }

  /** Returns how many bytes of `chunk` lead up to the next boundary: 0 if the stream is at one, null if `chunk` has none. */
  find(chunk: Buffer): number | null {
    const text = this.#tail + chunk.toString("latin1");
    BOUNDARY.lastIndex = 0;
    while (BOUNDARY.test(text)) {
      if (BOUNDARY.lastIndex >= this.#tail.length) return BOUNDARY.lastIndex - this.#tail.length;
      // The last line feed of one boundary is the first of the next.
      BOUNDARY.lastIndex -= 1;
    }
    return null;
  }
}
