/** The records of a run that wait for their append. A source that is faster than the server is held up here, so memory has a bound. */
import type { ClientClock } from "../core/environment.ts";
import { PRODUCER_BATCH_BYTES, PRODUCER_BATCH_RECORDS } from "../core/limits.ts";
import type { RelayRecord } from "./format.ts";

export class OutgoingRecords {
  #records: RelayRecord[] = [];
  #sizeBytes = 0;
  #isClosed = false;
  #onRecord: (() => void) | null = null;
  #onSpace: (() => void) | null = null;

  constructor(private readonly clock: ClientClock) {}

  /** Resolves once the record is in the next batch, or is not needed any more. A batch always has room for one record. */
  async add(record: RelayRecord): Promise<void> {
    if (!this.#hasRoomFor(record)) await new Promise<void>((resolve) => (this.#onSpace = resolve));
    if (this.#isClosed) return;
    this.#records.push(record);
    this.#sizeBytes += record.body.length;
    this.#onRecord?.();
  }

  /** Returns the next batch as soon as it has a record, or an empty one after `waitMs`. */
  async take(waitMs: number): Promise<readonly RelayRecord[]> {
    if (this.#records.length === 0) await this.#nextRecord(waitMs);
    return this.#empty();
  }

  /** Drops the waiting records, and all later ones. */
  close(): void {
    this.#isClosed = true;
    this.#empty();
  }

  #hasRoomFor({ body }: RelayRecord): boolean {
    const count = this.#records.length;
    return count === 0 || (count < PRODUCER_BATCH_RECORDS && this.#sizeBytes + body.length <= PRODUCER_BATCH_BYTES);
  }

  #empty(): readonly RelayRecord[] {
    const records = this.#records;
    this.#records = [];
    this.#sizeBytes = 0;
    this.#onSpace?.();
    this.#onSpace = null;
    return records;
  }

  #nextRecord(waitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        this.#onRecord = null;
        resolve();
      };
      const timer = this.clock.schedule(waitMs, end);
      this.#onRecord = end;
    });
  }
}
