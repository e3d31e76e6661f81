/** Finds out whether a stream has got a source's rows in this order. It must get the rest in the same order, or it would get all again. */
import { Batcher } from "./batches.ts";
import { FileParts } from "./file-parts.ts";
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
    if (this.history.producers.length === 0) return false;
    const batcher = new Batcher(this.scanner.label);
    let ends = new Set<number>();
    try {
      for (const row of await this.scanner.open(source)) {
        if (batcher.add(row) !== null) await this.scanner.pause();
        if (batcher.count === 1) ends = this.#known.endsOf(batcher.hash());
        if (ends.delete(batcher.count) && this.#known.hasHash(batcher.hash())) return true;
        if (ends.size === 0) break;
      }
    } catch (error) {
      // An import checks every row first, so none has taken an invalid file.
      if (!(error instanceof InvalidFile)) throw error;
    }
    return false;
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
