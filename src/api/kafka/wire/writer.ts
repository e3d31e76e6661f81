/** Writes a message as a list of chunks, so that record batches need not be copied into it. */
import { ByteWriter } from "../../../lib/bytes.ts";
import type { Int64 } from "./schema.ts";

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

  /** Copies nothing. */
  chunks(): Uint8Array[] {
    const chunks: Uint8Array[] = [];
    let from = 0;
    for (const { at, chunk } of this.#attachments) {
      if (at > from) chunks.push(this.buffer.subarray(from, at));
      chunks.push(chunk);
      from = at;
    }
    if (this.length > from) chunks.push(this.buffer.subarray(from, this.length));
    return chunks;
  }
}
