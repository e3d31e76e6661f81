/**
 * Checks the positions of exported rows against their times. Within one segment of one stream, the time never falls as `seq` rises. If it
 * does in a file, either the file has several streams, or its `timestamp` is no longer the time of the append.
 */
import type { RecordOrigin } from "../input/reader.ts";

/** Later rows are only compared with these, which bounds the memory. */
const POSITIONS_MAX = 100_000;

/** Two rows of one segment, of which the one with the higher `seq` has the earlier time. */
export interface Contradiction {
  readonly segment: number;
  readonly lowerSeq: number;
  readonly higherSeq: number;
}

export class ReusedPositions {
  /** Whether two records have had one position, so that the rows come from several streams, or from one that was recreated. */
  isFound = false;
  /** By segment and `seq`. */
  readonly #timesMs = new Map<number, Map<number, number>>();
  #count = 0;

  add({ segment, seq, timestampMs }: RecordOrigin): void {
    const timesMs = this.#timesMs.get(segment);
    const knownMs = timesMs?.get(seq);
    if (knownMs !== undefined) this.isFound ||= knownMs !== timestampMs;
    else if (this.#count < POSITIONS_MAX) {
      this.#timesMs.set(segment, (timesMs ?? new Map<number, number>()).set(seq, timestampMs));
      this.#count += 1;
    }
  }
}

/** Compares each row with the previous one of its segment. It misses nothing if the rows are in the order of either column. */
export class ContradictionFinder {
  found: Contradiction | null = null;
  readonly #previous = new Map<number, RecordOrigin>();

  add(origin: RecordOrigin): void {
    const { segment, seq, timestampMs } = origin;
    const previous = this.#previous.get(segment);
    this.#previous.set(segment, origin);
    if (previous === undefined || (seq - previous.seq) * (timestampMs - previous.timestampMs) >= 0) return;
    this.found ??= { segment, lowerSeq: Math.min(seq, previous.seq), higherSeq: Math.max(seq, previous.seq) };
  }
}
