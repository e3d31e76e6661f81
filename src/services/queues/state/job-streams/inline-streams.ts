/**
 * The outputs and steps of jobs that are kept inline, which means inside the queue's own state.
 *
 * A real stream costs memory on every node, so a job's output or steps begin here, under the name that such a stream would have. They leave
 * in one of four ways:
 * - They are packed after the job has ended: several outputs are stored as one record of a hidden stream, called a pack (`pack-index.ts`).
 * - They are parked, which also puts them in a pack, while the job is not running (`parked-index.ts`).
 * - They are spilled into a real stream of their own.
 * - They are dropped.
 *
 * Only `results/storage/` changes this table, and decides when they move. Each change is stored as a row (`InlineRow`), which either adds
 * records to one inline stream, or says that the stream has left.
 */

import { formatRegistration } from "../../../../domain/identity/registration.ts";
import { MIB } from "../../../../lib/units.ts";
import { sizeOfJobKey } from "../format/job-key.ts";
import type { CommandPosition, InlineRecordsRow, InlineRow, QueueRecord } from "../format/record.ts";
import type { RecordPart, StateTable } from "../format/state-table.ts";

/** The memory that a stream and each of its records take besides their texts. */
const STREAM_OVERHEAD_BYTES = 250;
const RECORD_OVERHEAD_BYTES = 40;
const SNAPSHOT_PART_BYTES = MIB;

/** `InlineRecordsRow` explains the fields. */
export interface InlineStream extends Omit<InlineRecordsRow, "kind" | "from"> {
  readonly sizeBytes: number;
}

type MutableStream = { -readonly [Field in keyof InlineStream]: InlineStream[Field] } & {
  readonly texts: string[];
  readonly timesMs: number[];
};

/**
 * Whether the stream is a marker: a closed stream without records, which stands for "this job has no packed output". A pack cannot be
 * changed, so an outdated output cannot be removed from it. The marker is packed later like any output, and a lookup then finds it before
 * the outdated one.
 */
export function isMarker({ isClosed, texts }: InlineStream): boolean {
  return isClosed && texts.length === 0;
}

export function sizeOfTexts(texts: readonly string[]): number {
  let sizeBytes = 0;
  for (const text of texts) sizeBytes += Buffer.byteLength(text) + RECORD_OVERHEAD_BYTES;
  return sizeBytes;
}

/** Returns the size that these records have once they are inline. */
export function sizeOfStream({ name, texts, jobKey }: Pick<InlineStream, "name" | "texts" | "jobKey">): number {
  return STREAM_OVERHEAD_BYTES + name.length + sizeOfJobKey(jobKey) + sizeOfTexts(texts);
}

export class InlineStreams implements StateTable {
  /** Oldest first. */
  readonly #streams = new Map<string, MutableStream>();
  #sizeBytes = 0;
  #changedRows: InlineRow[] = [];
  #changedBytes = 0;
  /**
   * The commands that have created real streams for the `spilled` rows that the load has read. A backup may have such a row, but lack its
   * command. After a restore, `restore/job-stream-repair.ts` checks for that, and makes those records inline again.
   *
   * The key is the registration that sent the command, which is one run of a node from its start to its stop. Only the latest command of
   * each is kept, because a backup that has it also has the earlier ones. Commands from before the last repair have been checked, and are
   * left out.
   */
  readonly #loadedSpills = new Map<string, CommandPosition>();
  /** Whether `noteRepair` has been called since the last write. */
  #hasBeenRepaired = false;

  get size(): number {
    return this.#streams.size;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get hasChanges(): boolean {
    return this.#changedRows.length > 0 || this.#hasBeenRepaired;
  }

  /** The size of the texts that `takeChanges` would take. */
  get changedBytes(): number {
    return this.#changedBytes;
  }

  get loadedSpills(): CommandPosition[] {
    return [...this.#loadedSpills.values()];
  }

  find(name: string): InlineStream | undefined {
    return this.#streams.get(name);
  }

  /** Oldest first. */
  all(): IteratorObject<InlineStream> {
    return this.#streams.values();
  }

  /** Applies the row, and adds it to the queue's next record. */
  change(row: InlineRow): void {
    const sizeBefore = this.#sizeBytes;
    this.#put(row);
    this.#changedRows.push(row);
    this.#changedBytes += Math.max(0, this.#sizeBytes - sizeBefore);
  }

  /**
   * Call it after the repair that follows a restore. The queue's next record then says so, and later loads do not check the same spills
   * again.
   */
  noteRepair(): void {
    this.#hasBeenRepaired = true;
  }

  takeChanges(into: RecordPart<"inline" | "isRepairOfJobStreams">): void {
    into.inline = this.#changedRows;
    if (this.#hasBeenRepaired) into.isRepairOfJobStreams = true;
    this.#changedRows = [];
    this.#changedBytes = 0;
    this.#hasBeenRepaired = false;
  }

  apply({ inline = [], isRepairOfJobStreams }: QueueRecord): void {
    if (isRepairOfJobStreams === true) this.#loadedSpills.clear();
    for (const row of inline) {
      if (row.kind === "spilled") this.#loadedSpills.set(formatRegistration(row.createdBy), row.createdBy);
      this.#put(row);
    }
  }

  #put(row: InlineRow): void {
    if (row.kind === "records") {
      this.#putRecords(row);
      return;
    }
    const stream = this.#remove(row.name);
    // Every other kind of row says that the stream has left. After a spill, a pack may still have an older copy of the output, and that
    // copy would show again once the real stream is deleted. So leave a marker, which hides it. Only a closed output can have such a copy.
    if (row.kind === "spilled" && stream?.isClosed === true) {
      this.#putRecords({ ...stream, kind: "records", from: 0, texts: [], timesMs: [], streamSeq: null, wantsStream: false });
    }
  }

  /**
   * Adds the row's records to their stream. `from` is the offset of the row's first record, and 0 starts the stream afresh.
   *
   * A load may meet a row whose earlier records are missing. It applies the row all the same, which is right for both causes:
   * - The earlier rows were trimmed because of a snapshot. A later part of that snapshot then replaces the whole stream.
   * - A part of the WAL was lost. The records that have survived are then better than none.
   */
  #putRecords(row: InlineRecordsRow): void {
    const { name, from, texts, timesMs, beganAtMs, ttlSeconds, streamSeq, isClosed, wantsStream } = row;
    let stream = this.#streams.get(name);
    if (stream === undefined || from === 0) {
      this.#sizeBytes -= stream?.sizeBytes ?? 0;
      const sizeBytes = STREAM_OVERHEAD_BYTES + name.length;
      stream = { name, texts: [], timesMs: [], beganAtMs, ttlSeconds, streamSeq, isClosed, wantsStream, jobKey: undefined, sizeBytes };
      this.#streams.set(name, stream);
      this.#sizeBytes += sizeBytes;
    }
    let addedBytes = sizeOfTexts(texts);
    stream.texts.push(...texts);
    stream.timesMs.push(...timesMs);
    stream.streamSeq = streamSeq;
    stream.isClosed = isClosed;
    stream.wantsStream = wantsStream;
    if (stream.jobKey === undefined) {
      // A marker may outlast the erasure of its job.
      stream.jobKey = isMarker(stream) ? null : row.jobKey;
      addedBytes += sizeOfJobKey(stream.jobKey);
    }
    stream.sizeBytes += addedBytes;
    this.#sizeBytes += addedBytes;
  }

  #remove(name: string): InlineStream | undefined {
    const stream = this.#streams.get(name);
    this.#streams.delete(name);
    this.#sizeBytes -= stream?.sizeBytes ?? 0;
    return stream;
  }

  /**
   * Yields the streams in records of about a megabyte. The table may change between two records, and each has the streams as they are at
   * that moment. A stream that begins meanwhile is left out. That is safe, because only the rows from before the snapshot's start are
   * trimmed, and all rows of that stream come later.
   */
  *snapshot(): Generator<QueueRecord> {
    let rows: InlineRow[] = [];
    let partBytes = 0;
    for (const name of [...this.#streams.keys()]) {
      const stream = this.#streams.get(name);
      if (stream === undefined) continue;
      rows.push(toRow(stream));
      partBytes += stream.sizeBytes;
      if (partBytes < SNAPSHOT_PART_BYTES) continue;
      yield { inline: rows };
      rows = [];
      partBytes = 0;
    }
    if (rows.length > 0) yield { inline: rows };
  }
}

/** Returns the row that holds the whole stream. */
export function toRow(stream: InlineStream): InlineRecordsRow {
  const { name, texts, timesMs, beganAtMs, ttlSeconds, streamSeq, isClosed, wantsStream, jobKey } = stream;
  return { kind: "records", name, from: 0, texts, timesMs, beganAtMs, ttlSeconds, streamSeq, isClosed, wantsStream, jobKey };
}
