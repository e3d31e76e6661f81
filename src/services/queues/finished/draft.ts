/** A batch of endings that is being built (`batch-reader.ts`), with the limits of its size. Pure. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { MIB } from "../../../lib/units.ts";
import { KeptBatch, sizeInBatch } from "./kept/kept-batch.ts";

const BATCH_RECORDS = 4000;
/** With one more record, a batch must fit a request to a node with little memory, which takes 4 MiB. */
export const BATCH_BYTES = 2.5 * MIB;
/** A kept job's record can be larger, because its steps have their values. */
const KEPT_BATCH_BYTES = 1.5 * MIB;
const REPEAT_BYTES_MAX = BATCH_BYTES + MIB;

/** Which streams get records: that of the setting `finishedJobs`, and that of the kept jobs. */
export interface DraftStreams {
  readonly target: boolean;
  readonly kept: boolean;
}

/** It has the records of the endings below the sequence number `next`, and may grow up to `to`. */
export class Draft {
  /** The records for the setting `finishedJobs`. */
  readonly records: NewRecord[] = [];
  kept = new KeptBatch();
  #sizeBytes = 0;
  readonly #from: number;
  #allowsSteps = true;
  #hasSteps = false;

  /** `isRepeat` says that the batch was begun earlier. It must then end at `to` again, whatever its size. */
  constructor(
    public next: number,
    readonly to: number,
    private readonly isRepeat: boolean,
    readonly streams: DraftStreams,
  ) {
    this.#from = next;
  }

  get allowsSteps(): boolean {
    return this.#allowsSteps;
  }

  /**
   * Whether steps may have made a repeated batch too large for a request. A repeat cannot end earlier than the first attempt did. If that
   * attempt was made by an older node or with other settings, it left no room for them.
   */
  get isOverfull(): boolean {
    return this.isRepeat && this.#hasSteps && Math.max(this.#sizeBytes, this.kept.sizeBytes) >= REPEAT_BYTES_MAX;
  }

  noteSteps(): void {
    this.#hasSteps = true;
  }

  restartWithoutSteps(): void {
    this.records.length = 0;
    this.kept = new KeptBatch();
    this.next = this.#from;
    this.#sizeBytes = 0;
    this.#allowsSteps = false;
    this.#hasSteps = false;
  }

  get isComplete(): boolean {
    return this.next >= this.to || (!this.isRepeat && this.#isFull);
  }

  get #isFull(): boolean {
    const count = Math.max(this.records.length, this.kept.records.length);
    return count >= BATCH_RECORDS || this.#sizeBytes >= BATCH_BYTES || this.kept.sizeBytes >= KEPT_BATCH_BYTES;
  }

  /** Adds one of `records`. `next` is the sequence number after the last ending that it covers. */
  add(record: NewRecord, next: number): void {
    this.records.push(record);
    this.next = next;
    this.#sizeBytes += sizeInBatch(record);
  }
}
