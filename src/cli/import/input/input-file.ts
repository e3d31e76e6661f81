/** A local file that is being imported. Reads are synchronous, because a Parquet row needs a page of any column at any moment. */
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../../lib/errors.ts";
import { InvalidFile } from "./invalid-file.ts";

/** Frees room in the temporary directory after a write has failed. Returns false if there was nothing to free. */
export type MakeRoom = () => boolean;

export class InputFile implements Disposable {
  readonly #descriptor: number;
  readonly #makeRoom: MakeRoom | undefined;
  #sizeBytes: number;

  private constructor(descriptor: number, makeRoom?: MakeRoom) {
    this.#descriptor = descriptor;
    this.#makeRoom = makeRoom;
    this.#sizeBytes = fs.fstatSync(descriptor).size;
  }

  static open(path: string): InputFile {
    return new InputFile(fs.openSync(path, "r"));
  }

  /** Returns a text that changes whenever the file is written or replaced, or null if the file is gone. */
  static versionOf(path: string): string | null {
    const stats = fs.statSync(path, { bigint: true, throwIfNoEntry: false });
    return stats === undefined ? null : [stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join();
  }

  /** Returns an empty file for `append`. It has no name, so nothing is left of it even if the process is killed. Throws `InvalidFile`. */
  static temporary(makeRoom?: MakeRoom): InputFile {
    return inTemporaryDirectory(makeRoom, () => {
      const directory = fs.mkdtempSync(join(tmpdir(), "pico-import-"));
      try {
        return new InputFile(fs.openSync(join(directory, "content"), "w+", 0o600), makeRoom);
      } finally {
        fs.rmSync(directory, { recursive: true });
      }
    });
  }

  /** The size when the file was opened, and what `append` has added. */
  get sizeBytes(): number {
    return this.#sizeBytes;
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

  *chunks(chunkBytes: number): Generator<Uint8Array, void, undefined> {
    for (let position = 0; position < this.sizeBytes; position += chunkBytes) yield this.read(position, chunkBytes);
  }

  /** Throws `InvalidFile`. */
  append(bytes: Uint8Array): void {
    inTemporaryDirectory(this.#makeRoom, () => {
      // A second attempt must overwrite what the first has written.
      for (let done = 0; done < bytes.length; ) {
        done += fs.writeSync(this.#descriptor, bytes, done, bytes.length - done, this.#sizeBytes + done);
      }
    });
    this.#sizeBytes += bytes.length;
  }

  [Symbol.dispose](): void {
    fs.closeSync(this.#descriptor);
  }
}

function inTemporaryDirectory<Result>(makeRoom: MakeRoom | undefined, write: () => Result): Result {
  try {
    return write();
  } catch (error) {
    if (makeRoom?.() === true) return inTemporaryDirectory(undefined, write);
    const remedy = "set TMPDIR to a directory with enough room";
    throw new InvalidFile(`cannot write a temporary file to ${tmpdir()} (${messageOf(error)}); ${remedy}`, { cause: error });
  }
}
