/** Finds out whether a stream has got a source's rows in this order. It must get the rest in the same order, or it would get all again. */
import { Batcher } from "./batches.ts";
import { FileParts, type FileRange } from "./file-parts.ts";
import type { ImportHistory } from "./import-history.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { RecordScanner } from "./record-scanner.ts";
import type { Source } from "./sources.ts";

export class ImportedSources {
  readonly #known: FileParts;

  constructor(
    private readonly scanner: RecordScanner,
    private readonly history: ImportHistory,
  ) {
    this.#known = new FileParts(history.producers);
  }

  /** Whether an earlier import began with the source's records, in this order. */
  async has(source: Source): Promise<boolean> {
    return (await this.find(source)) !== null;
  }

  /** Returns the longest start of the source that an earlier import ended with, or null if there is none. */
  async find(source: Source): Promise<FileRange | null> {
    if (this.history.producers.length === 0) return null;
    const batcher = new Batcher(this.scanner.label);
    let ends = new Set<number>();
    let found: FileRange | null = null;
    try {
      for (const row of await this.scanner.open(source)) {
        if (batcher.add(row) !== null) await this.scanner.pause();
        if (batcher.count === 1) ends = this.#known.endsOf(batcher.hash());
        if (ends.delete(batcher.count)) found = this.#known.findByHash(batcher.hash()) ?? found;
        if (ends.size === 0) break;
      }
    } catch (error) {
      // The check of all files reports it.
      if (!(error instanceof InvalidFile)) throw error;
    }
    return found;
  }

  /** Whether an earlier import began with the source's first record. */
  async hasFirstRecord(source: Source): Promise<boolean> {
    const [first] = await this.scanner.open(source);
    if (first === undefined) return false;
    const batcher = new Batcher(this.scanner.label);
    batcher.add(first);
    return this.#known.endsOf(batcher.hash()).size > 0;
  }
}
