import type { Block } from "./batch-spool.ts";
import type { ReaderChange } from "./input/reader-version.ts";
import type { Source } from "./sources.ts";

/** Consecutive records that one producer appends. Its batches are those of all records of `sources`, cut at `start` and `end`. */
export interface Part {
  readonly producerId: string;
  readonly sources: readonly Source[];
  /** The records before this are durable by the time that the part is appended. */
  readonly start: number;
  readonly end: number;
  /** What `Batcher` gave for the first `end` records when they were checked. There may be more digests. */
  readonly hash: string;
  readonly digests: readonly string[];
  /** The batches with those digests, or null if the spool has not kept them. */
  readonly blocks: readonly Block[] | null;
}

/** A file all of whose records are valid. */
export interface CheckedFile {
  readonly source: Source;
  readonly count: number;
  /** The hash of the first record. */
  readonly head: string;
  /** The hashes of the first so many records: of all, up to the end of each slice, and of as many as an earlier import had. */
  readonly hashes: ReadonlyMap<number, string>;
  /** The changes that affect the file, each with the index of the first record that it may affect. */
  readonly changes: ReadonlyMap<ReaderChange, number>;
  readonly digests: readonly string[];
  readonly blocks: readonly Block[] | null;
}

export function pathsOf({ sources }: Part): string[] {
  return sources.map(({ path }) => path);
}
