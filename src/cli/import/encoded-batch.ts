/** A batch in the binary format of an append, which is decoded only if it cannot be sent as it is. */
import { runInline } from "../../lib/async/work-queue.ts";
import { ByteReader } from "../../lib/bytes.ts";
import { NO_BATCH_LIMITS, PICO_BINARY_HEADER_BYTES, picoBinaryBatchSteps } from "../../wire/pico-binary-batch.ts";
import type { Batch } from "./batches.ts";

/** The number of records follows the version. */
const COUNT_POSITION = 1;

export class EncodedBatch {
  /** The number of records. */
  readonly length: number;

  constructor(readonly bytes: Uint8Array<ArrayBuffer>) {
    this.length = new ByteReader(bytes, COUNT_POSITION, PICO_BINARY_HEADER_BYTES, "spooled batch").u32();
  }

  decode(): Batch {
    return runInline(picoBinaryBatchSteps(this.bytes, NO_BATCH_LIMITS));
  }

  /** Like an array's. The whole batch stays encoded. */
  slice(start: number, end = this.length): Batch | EncodedBatch {
    if (start === 0 && end >= this.length) return this;
    return start >= this.length ? [] : this.decode().slice(start, end);
  }
}
