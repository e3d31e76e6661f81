/** Counts what a copy has stored, and shows how far it has got. */
import { formatCount } from "../../../lib/format-count.ts";
import { PARENT_HEADER } from "../../../wire/jobs.ts";
import { printNote } from "../../framework/print-note.ts";
import type { ProgramProcess } from "../../framework/program-process.ts";
import type { ProgressLine } from "../../framework/progress-line.ts";
import type { JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import type { OriginalPartition } from "../source/original.ts";

/** How often the progress is printed if stderr is not a terminal. */
const NOTE_INTERVAL_MS = 10_000;

export class Progress {
  /** The records that this run has stored. */
  recordCount = 0;
  /** Whether the report has that number, which it gets once all records are stored. */
  isReported = false;
  /** The records that it has left out because the backup's queue no longer held them. */
  finishedJobCount = 0;
  /** The records that it has stored, and that name a parent job. */
  childCount = 0;
  /** The offsets that it has left out because an earlier run has covered them. */
  coveredCount = 0;
  /** A lower bound of the bytes that it has stored, by the label of the target's partition. */
  readonly storedBytes = new Map<string, number>();
  /** The offsets that each partition has left. */
  readonly #left = new Map<OriginalPartition, number>();
  #totalOffsets = 0;
  #notedAtMs: number;

  constructor(
    private readonly self: ProgramProcess,
    private readonly line: ProgressLine,
  ) {
    this.#notedAtMs = self.clock.monotonicMs();
  }

  begin(partitions: readonly OriginalPartition[]): void {
    for (const partition of partitions) this.#left.set(partition, partition.tail - partition.start);
    this.#totalOffsets = this.#leftOffsets();
  }

  /** Notes that the partition is copied up to `offset`, with `recordCount` more records. */
  advance(partition: OriginalPartition, offset: number, recordCount: number): void {
    this.recordCount += recordCount;
    this.#left.set(partition, Math.max(0, partition.tail - Math.max(offset, partition.start)));
    this.line.show(() => this.#describe());
    const nowMs = this.self.clock.monotonicMs();
    if (this.self.isErrorsTerminal || nowMs - this.#notedAtMs < NOTE_INTERVAL_MS) return;
    this.#notedAtMs = nowMs;
    printNote(this.self, this.#describe());
  }

  noteStored({ label }: RemotePartition, records: readonly JsonRecord[]): void {
    let bytes = this.storedBytes.get(label) ?? 0;
    for (const { body, body_b64: base64 = "" } of records) bytes += body?.length ?? Buffer.byteLength(base64, "base64");
    this.storedBytes.set(label, bytes);
    this.childCount += records.filter(({ headers }) => headers?.some(({ name }) => name === PARENT_HEADER)).length;
  }

  #describe(): string {
    const share = 1 - this.#leftOffsets() / Math.max(1, this.#totalOffsets);
    return `copying: ${Math.floor(100 * share)} %, ${formatCount(this.recordCount, "record")}`;
  }

  #leftOffsets(): number {
    return this.#left.values().reduce((sum, count) => sum + count, 0);
  }
}
