/**
 * Recognises the files that a stream already has, by their records. Names and order do not matter, because files are renamed, compressed
 * and copied. Each file has a producer, and one more for each further slice and each time that it has grown. Pure.
 *
 *     pico-import-<head>.<copy>.<start>.<end>.<hash>
 *
 * The producer appends the records from `start` to `end`, and only starts once those before are durable. `hash` covers all records up to
 * `end`. `head` and `copy` identify the file: the hash of its first record, and a number that tells such files apart. Numbers are in
 * base 36, so that the id fits one producer slot.
 *
 * The digits of `copy` before its last three are the `READER_VERSION` of the file's first import. As a field of its own, the version would
 * hide the id from 0.11.0, which would then import the file again.
 */
import { IMPORT_PRODUCER_PREFIX, type ImportProducer } from "../../domain/import-producer.ts";
import { READER_VERSION } from "./input/reader-version.ts";
import type { CheckedFile, Part } from "./part.ts";

const HEAD_DIGITS = 8;
/** 96 bits. */
const HASH_DIGITS = 24;
const COPIES_PER_VERSION = 36 ** 3;
const NUMBER = "([0-9a-z]+)";
const ID = new RegExp(`^${IMPORT_PRODUCER_PREFIX}([0-9a-f]+)\\.${NUMBER}\\.${NUMBER}\\.${NUMBER}\\.([0-9a-f]+)$`);

/** The fields of a producer id. */
export interface FileRange {
  readonly head: string;
  readonly copy: number;
  readonly start: number;
  readonly end: number;
  readonly hash: string;
}

/** What a stream has of one file. */
export interface ImportedFile {
  /** The start of its first record's hash. */
  readonly head: string;
  readonly count: number;
  /** The `READER_VERSION` of its first import. */
  readonly version: number;
  readonly lastUsedMs: number;
  /** Whether `match` has found it among the files of this run. */
  readonly isMatched: boolean;
}

interface StoredRange extends FileRange {
  readonly lastUsedMs: number;
}

export class FileParts {
  readonly #rangesByHead: ReadonlyMap<string, readonly StoredRange[]>;
  readonly #rangesByHash: ReadonlyMap<string, readonly FileRange[]>;
  /** By head, the copies that a file of this run stands for. */
  readonly #claimed = new Map<string, Set<number>>();

  constructor(producers: readonly ImportProducer[]) {
    const ranges = producers.flatMap((producer) => parseRange(producer) ?? []);
    this.#rangesByHead = Map.groupBy(ranges, ({ head }) => head);
    this.#rangesByHash = Map.groupBy(ranges, ({ hash }) => hash);
  }

  /** Returns the record counts at which earlier imports of files with this first record ended. */
  endsOf(head: string): Set<number> {
    return new Set(this.#rangesOf(head).map(({ end }) => end));
  }

  /** Returns an earlier import that ended with the records that have this hash, or null. */
  findByHash(hash: string): FileRange | null {
    return this.#rangesByHash.get(hash.slice(0, HASH_DIGITS))?.[0] ?? null;
  }

  /**
   * Finds the last range that each file was imported with. No two files get the same copy, so two files with the same records are both
   * imported. The longest range goes first, and then a file that has not grown.
   */
  match(files: readonly CheckedFile[]): Map<CheckedFile, FileRange> {
    const candidates = files.flatMap((file) => [...file.hashes].map(([end, hash]) => ({ file, end, hash })));
    candidates.sort((left, right) => right.end - left.end || left.file.count - right.file.count);
    const matches = new Map<CheckedFile, FileRange>();
    for (const { file, hash } of candidates) {
      if (matches.has(file)) continue;
      const claimed = this.#claimedOf(file.head);
      const range = this.#rangesByHash.get(hash.slice(0, HASH_DIGITS))?.find(({ copy }) => !claimed.has(copy));
      if (range === undefined) continue;
      claimed.add(range.copy);
      matches.set(file, range);
    }
    return matches;
  }

  /** Whether a file with this first record was imported, and `match` did not find it. */
  hasUnmatched(head: string): boolean {
    const claimed = this.#claimedOf(head);
    return this.#rangesOf(head).some(({ copy }) => !claimed.has(copy));
  }

  importedFiles(): ImportedFile[] {
    return [...this.#rangesByHead].flatMap(([head, ranges]) =>
      [...Map.groupBy(ranges, ({ copy }) => copy)].map(([copy, ofFile]) => ({
        head,
        count: Math.max(...ofFile.map(({ end }) => end)),
        version: oldestVersionOf(ofFile),
        lastUsedMs: Math.max(...ofFile.map(({ lastUsedMs }) => lastUsedMs)),
        isMatched: this.#claimed.get(head)?.has(copy) === true,
      })),
    );
  }

  /** Returns the oldest reader version that may have imported more of the range's file. */
  oldestAfter({ head, copy, end }: FileRange): number {
    return oldestVersionOf(this.#rangesOf(head).filter((range) => range.copy === copy && range.end > end));
  }

  /** Returns a copy number that no other file has. */
  newCopy(head: string): number {
    const claimed = this.#claimedOf(head);
    const stored = new Set(this.#rangesOf(head).map(({ copy }) => copy));
    let copy = READER_VERSION * COPIES_PER_VERSION;
    while (claimed.has(copy) || stored.has(copy)) copy++;
    claimed.add(copy);
    return copy;
  }

  #rangesOf(head: string): readonly FileRange[] {
    return this.#rangesByHead.get(head.slice(0, HEAD_DIGITS)) ?? [];
  }

  #claimedOf(head: string): Set<number> {
    const key = head.slice(0, HEAD_DIGITS);
    const claimed = this.#claimed.get(key) ?? new Set();
    this.#claimed.set(key, claimed);
    return claimed;
  }
}

/** `file` must have a hash for `end`. */
export function filePart({ source, head, hashes, digests, blocks }: CheckedFile, copy: number, start: number, end: number): Part {
  const hash = hashes.get(end) ?? "";
  const fields = [head.slice(0, HEAD_DIGITS), ...[copy, start, end].map((number) => number.toString(36)), hash.slice(0, HASH_DIGITS)];
  return { producerId: `${IMPORT_PRODUCER_PREFIX}${fields.join(".")}`, sources: [source], start, end, hash, digests, blocks };
}

/** Returns infinity if there are no ranges. */
function oldestVersionOf(ranges: readonly FileRange[]): number {
  return ranges.reduce((oldest, { copy }) => Math.min(oldest, Math.floor(copy / COPIES_PER_VERSION)), Number.POSITIVE_INFINITY);
}

function parseRange({ id, lastUsedMs }: ImportProducer): StoredRange | null {
  const [, head, copy = "", start = "", end = "", hash = ""] = ID.exec(id) ?? [];
  if (head === undefined) return null;
  return { head, copy: Number.parseInt(copy, 36), start: Number.parseInt(start, 36), end: Number.parseInt(end, 36), hash, lastUsedMs };
}
