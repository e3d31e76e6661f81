/** Writes a message as a list of chunks, so that record batches need not be copied into it. */
import { ByteWriter, concatBytes } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/limits.ts";
import type { Int64 } from "./schema.ts";

/** Copying a smaller chunk costs less than a separate write to the socket. */
const SEPARATE_CHUNK_BYTES_MIN = 32 * KIB;

export class WireWriter extends ByteWriter {
  readonly #attachments: { readonly at: number; readonly chunk: Uint8Array }[] = [];
  #attachedBytes = 0;

  get totalBytes(): number {
    return this.length + this.#attachedBytes;
  }

  int64(value: Int64): void {
    if (typeof value === "bigint") this.bigU64(value);
    // Rounding down and wrapping each half gives the two's complement of a negative number.
    else this.u64(value);
  }

  /** Adds bytes by reference. They must not change until the message is sent. */
  attach(chunk: Uint8Array): void {
    this.#attachments.push({ at: this.length, chunk });
    this.#attachedBytes += chunk.length;
  }

  /** Large attachments are returned as they are. Small ones are copied once, together with the bytes around them. */
  chunks(): Uint8Array[] {
    const chunks: Uint8Array[] = [];
    let run: Uint8Array[] = [];
    const endRun = (): void => {
      const joined = run.length > 1 ? concatBytes(run) : run[0];
      if (joined !== undefined && joined.length > 0) chunks.push(joined);
      run = [];
    };
    let from = 0;
    for (const { at, chunk } of this.#attachments) {
      run.push(this.buffer.subarray(from, at));
      from = at;
      if (chunk.length < SEPARATE_CHUNK_BYTES_MIN) {
        run.push(chunk);
      } else {
        endRun();
        chunks.push(chunk);
      }
    }
    run.push(this.buffer.subarray(from, this.length));
    endRun();
    return chunks;
  }
}
