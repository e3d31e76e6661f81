/** Counts what a copy has stored, and shows how far it has got. */
import { formatCount } from "../../lib/format-count.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import type { ProgressLine } from "../framework/progress-line.ts";
import type { OriginalPartition } from "./original.ts";

/** How often the progress is printed if stderr is not a terminal. */
const NOTE_INTERVAL_MS = 10_000;

export class Progress {
  /** The records that this run has stored. */
  recordCount = 0;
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

  #describe(): string {
    const share = 1 - this.#leftOffsets() / Math.max(1, this.#totalOffsets);
    return `copying: ${Math.floor(100 * share)} %, ${formatCount(this.recordCount, "record")}`;
  }

  #leftOffsets(): number {
    return this.#left.values().reduce((sum, count) => sum + count, 0);
  }
}
