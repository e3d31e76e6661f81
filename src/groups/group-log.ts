/**
 * A group's hidden stream, as its coordinator uses it. Records are written without waiting for each other. Each is stored only directly
 * after the one before it, so once one fails, or another coordinator has written, no later one is stored.
 */
import { isPicoError, type PicoError, unavailable } from "../lib/errors.ts";
import { KIB, PAGE_BYTES_MAX } from "../lib/limits.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { Precondition, ReadPage, StreamService } from "../streams/stream-service.ts";
import { decodeGroupRecord, encodeGroupRecord, type GroupRecord } from "./record-format.ts";

/** A snapshot is due once the records after the last one exceed both this size and twice that snapshot's. */
const SNAPSHOT_AFTER_BYTES = 256 * KIB;

export interface GroupLogDeps {
  readonly streams: Pick<StreamService, "append" | "head" | "read" | "trim">;
  readonly log: Pick<Logger, "debug">;
}

export class GroupLog {
  /** Includes the records in flight. */
  #tail: number;
  /** The end of the records that this log has read, or that the stream has accepted from it. */
  #acceptedTail: number;
  #written: Promise<unknown> = Promise.resolve();
  #snapshotBytes = 0;

  private constructor(
    private readonly deps: GroupLogDeps,
    readonly name: string,
    readonly streamId: number,
    tail: number,
    private bytesSinceSnapshot: number,
  ) {
    this.#tail = tail;
    this.#acceptedTail = tail;
  }

  /** Passes each stored record to `apply`, in order. */
  static async open(deps: GroupLogDeps, name: string, apply: (record: GroupRecord) => void): Promise<GroupLog> {
    const read = (from: number | "start") => deps.streams.read({ name, from, recordsMax: 0, bytesMax: PAGE_BYTES_MAX });
    let page: ReadPage = await read("start");
    const { streamId } = page.info;
    for (let sizeBytes = 0; ; page = await read(page.next)) {
      if (page.info.streamId !== streamId) throw changed(name);
      for (const { batch, from, to } of page.slices) {
        for (const { offset, body } of batch.records(from).take(to - from)) apply(decodeGroupRecord(body, `record ${offset} of ${name}`));
      }
      sizeBytes += page.sizeBytes;
      if (page.isUpToDate) return new GroupLog(deps, name, streamId, page.next, sizeBytes);
    }
  }

  get tail(): number {
    return this.#tail;
  }

  get isSnapshotDue(): boolean {
    return this.bytesSinceSnapshot > Math.max(SNAPSHOT_AFTER_BYTES, 2 * this.#snapshotBytes);
  }

  /** Resolves when everything written so far is durable. After a failure it always rejects. */
  whenDurable(): Promise<unknown> {
    return this.#written;
  }

  /** Returns the record's size. */
  write(record: GroupRecord): number {
    const body = encodeGroupRecord(record);
    const appended = this.#append(body, this.#tail);
    this.#tail += 1;
    this.bytesSinceSnapshot += body.length;
    this.#written = Promise.all([this.#written, appended]).then(() => {});
    // Each caller of `whenDurable` gets the error.
    this.#written.catch(() => {});
    return body.length;
  }

  async #append(body: Uint8Array, offset: number): Promise<void> {
    const { name, streamId } = this;
    // The tail alone is not enough: another coordinator's record may have taken the place of this log's previous one.
    const precondition: Precondition = (info) => {
      if (info.streamId !== streamId || info.nextOffset !== offset || this.#acceptedTail !== offset) throw changed(name);
      this.#acceptedTail += 1;
    };
    const records = [{ key: null, headers: [], body }];
    try {
      await this.deps.streams.append({
        name,
        records,
        close: false,
        producer: null,
        matchTail: null,
        precondition,
        streamSeq: null,
        mimeType: null,
      });
    } catch (error) {
      throw isPicoError(error, "not_found") ? changed(name) : error;
    }
  }

  /** A trim that fails is made up for by the next snapshot's. */
  writeSnapshot(record: Required<GroupRecord>): void {
    const { streams, log } = this.deps;
    const { name, streamId } = this;
    const offset = BigInt(this.#tail);
    this.#snapshotBytes = this.write(record);
    this.bytesSinceSnapshot = 0;
    const precondition = (info: { readonly streamId: number }) => {
      if (info.streamId !== streamId) throw changed(name);
    };
    this.#written
      .then(() => streams.trim(name, offset, precondition))
      .catch((error: unknown) => log.debug("failed to trim a group's log", { stream: name, error }));
  }

  /** Passes the ownership check, and throws unless the stream holds only what this log has read and written. */
  async verify(): Promise<void> {
    const { streamId, nextOffset } = await this.deps.streams.head(this.name);
    if (streamId !== this.streamId || nextOffset > this.#tail) throw changed(this.name);
  }
}

export function changed(name: string): PicoError {
  return unavailable(`the coordinator of ${name} has changed`);
}
