/** The records of a run that wait for their append. A source that is faster than the server is held up here, so memory has a bound. */
import type { ClientClock } from "../core/environment.ts";
import { PRODUCER_BATCH_BYTES, PRODUCER_BATCH_RECORDS } from "../core/limits.ts";
import type { RelayRecord } from "./format.ts";
import { ALIVE_MS } from "./timing.ts";

export class OutgoingRecords {
  #records: RelayRecord[] = [];
  #sizeBytes = 0;
  #isClosed = false;
  /** True if the batch is full, or is the last. */
  #isUrgent = false;
  #onRecord: (() => void) | null = null;
  #onUrgent: (() => void) | null = null;
  #onSpace: (() => void) | null = null;

  constructor(
    private readonly clock: ClientClock,
    private readonly lingerMs: number,
  ) {}

  /** Resolves once the record is in the next batch, or is not needed any more. A batch always has room for one record. */
  async add(record: RelayRecord): Promise<void> {
    if (!this.#isClosed && !this.#hasRoomFor(record)) {
      this.#endLinger();
      await new Promise<void>((resolve) => (this.#onSpace = resolve));
    }
    if (this.#isClosed) return;
    this.#records.push(record);
    this.#sizeBytes += record.body.length;
    this.#onRecord?.();
  }

  /** Adds the last record, even to a full batch, and drops all later ones. */
  finish(record: RelayRecord): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#records.push(record);
    this.#endLinger();
    this.#onRecord?.();
  }

  /** Returns the next batch as soon as it has lingered and has a record, or an empty one when the run must show that it is alive. */
  async take(): Promise<readonly RelayRecord[]> {
    if (this.lingerMs > 0 && !this.#isUrgent) await this.#wait(this.lingerMs, (end) => (this.#onUrgent = end));
    if (this.#records.length === 0) await this.#wait(ALIVE_MS - this.lingerMs, (end) => (this.#onRecord = end));
    return this.#empty();
  }

  /** Drops the waiting records, and all later ones. */
  close(): void {
    this.#isClosed = true;
    this.#empty();
  }

  #endLinger(): void {
    this.#isUrgent = true;
    this.#onUrgent?.();
  }

  #hasRoomFor({ body }: RelayRecord): boolean {
    const count = this.#records.length;
    return count === 0 || (count < PRODUCER_BATCH_RECORDS && this.#sizeBytes + body.length <= PRODUCER_BATCH_BYTES);
  }

  #empty(): readonly RelayRecord[] {
    const records = this.#records;
    this.#records = [];
    this.#sizeBytes = 0;
    this.#isUrgent = false;
    this.#onSpace?.();
    this.#onSpace = null;
    return records;
  }

  /** `register` gets a function that ends the wait early, and null afterwards. */
  #wait(waitMs: number, register: (end: (() => void) | null) => void): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        register(null);
        resolve();
      };
      const timer = this.clock.schedule(waitMs, end);
      register(end);
    });
  }
}
