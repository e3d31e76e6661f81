/** Divides exported files into the rounds (`key-rounds.ts`) that keep a key in order although it has moved between partitions. */
import { BATCH_RECORDS_MAX } from "../../domain/limits.ts";
import { type Cut, findCuts, KeyPage, UNORDERED_KEYS_NOTE } from "../append/key-rounds.ts";
import { type StartTimes, withCorrectedTime } from "./exports/origin-order.ts";
import type { RecordScanner } from "./record-scanner.ts";
import type { Source } from "./sources.ts";

export const SORT_REMEDY = "have a query engine save all rows to one Parquet file, and import that";

export interface SliceDeps {
  readonly scanner: RecordScanner;
  readonly note: (text: string) => void;
}

/** Sources whose records all come before those of the next sequence. */
export interface Sequence {
  readonly sources: readonly Source[];
  /** The same sources by ascending segment. Absent if they are in order as they are. */
  readonly segments?: readonly (readonly Source[])[];
}

/** The records of a file from the end of the previous slice up to `end`, which is infinite for the last slice. */
export interface Slice {
  readonly round: number;
  readonly end: number;
}

/** Empty if whole files keep every key in order. */
export type FileSlices = ReadonlyMap<Source, readonly Slice[]>;

/** Throws `InvalidFile`. */
export async function sliceExports(
  { scanner, note }: SliceDeps,
  sequences: readonly Sequence[],
  startTimes: StartTimes,
): Promise<FileSlices> {
  const slices = new Map<Source, Slice[]>();
  let firstRound = 0;
  for (const { sources, segments = [sources] } of sequences) {
    const partitions = segments.map((each) => new PartitionFiles(each, scanner));
    const cuts = await cutsOf(partitions, startTimes, note);
    for (const [index, partition] of partitions.entries()) {
      const ends = cuts.map((cut) => cut[index] ?? 0);
      for (const source of partition.sources) slices.set(source, partition.slicesOf(source, ends, firstRound));
    }
    firstRound += cuts.length;
  }
  return firstRound === 0 ? new Map() : slices;
}

async function cutsOf(partitions: readonly PartitionFiles[], startTimes: StartTimes, note: (text: string) => void): Promise<Cut[]> {
  if (partitions.length === 1) return [];
  const cuts = await findCuts(partitions.map((partition) => partition.readKeys(startTimes)));
  if (cuts === null) note(`the keys in these files keep changing partitions, so ${UNORDERED_KEYS_NOTE}; to avoid that, ${SORT_REMEDY}`);
  return cuts ?? [];
}

/** A record's position counts through all files of its partition. */
class PartitionFiles {
  readonly #ranges = new Map<Source, { readonly start: number; readonly next: number }>();

  constructor(
    readonly sources: readonly Source[],
    private readonly scanner: RecordScanner,
  ) {}

  /** Each page is a whole file, so that only one file is open at a time. */
  async *readKeys(startTimes: StartTimes): AsyncGenerator<KeyPage> {
    let position = 0;
    for (const source of this.sources) {
      const page = new KeyPage();
      const start = position;
      await this.scanner.scan(source, ({ key, origin }) => {
        if (origin !== undefined) page.add(position, withCorrectedTime(origin, startTimes).timestampMs, key);
        position += 1;
        return position % BATCH_RECORDS_MAX === 0;
      });
      this.#ranges.set(source, { start, next: position });
      yield page;
    }
  }

  /** `ends` has the position at which each round but the last ends. */
  slicesOf(source: Source, ends: readonly number[], firstRound: number): Slice[] {
    const { start = 0, next = 0 } = this.#ranges.get(source) ?? {};
    const slices: Slice[] = [];
    let round = firstRound;
    for (const end of ends) {
      if (end >= next) break;
      if (end - start > (slices.at(-1)?.end ?? 0)) slices.push({ round, end: end - start });
      round += 1;
    }
    return [...slices, { round, end: Number.POSITIVE_INFINITY }];
  }
}
