/** A local file that is being imported. Reads are synchronous, because a Parquet row needs a page of any column at any moment. */
import fs from "node:fs";

export class InputFile implements Disposable {
  readonly sizeBytes: number;
  readonly #descriptor: number;

  constructor(path: string) {
    this.#descriptor = fs.openSync(path, "r");
    this.sizeBytes = fs.fstatSync(this.#descriptor).size;
  }

  /** Returns a new array, which is shorter than `length` only at the end of the file. */
  read(position: number, length: number): Uint8Array<ArrayBuffer> {
    const bytes = new Uint8Array(Math.max(0, Math.min(length, this.sizeBytes - position)));
    for (let filled = 0; filled < bytes.length; ) {
      const count = fs.readSync(this.#descriptor, bytes, filled, bytes.length - filled, position + filled);
      if (count === 0) return bytes.slice(0, filled);
      filled += count;
    }
    return bytes;
  }

  [Symbol.dispose](): void {
    fs.closeSync(this.#descriptor);
  }
}
