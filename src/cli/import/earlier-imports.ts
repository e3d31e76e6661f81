/** Finds out in which form a stream has got a file before. It must get the rest in the same form, or it would get every record again. */
import { Batcher } from "./batches.ts";
import { formatOfName } from "./file-format.ts";
import { FileParts } from "./file-parts.ts";
import type { ImportHistory } from "./import-history.ts";
import { NoExport } from "./input/exported-row.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { FileRow, RecordOrigin } from "./input/reader.ts";
import type { RecordScanner } from "./record-scanner.ts";
import type { Source } from "./sources.ts";

export interface IdentifiedSource {
  readonly source: Source;
  /** That of the first row. Null unless the file is an export and has rows. */
  readonly origin: RecordOrigin | null;
}

export class EarlierImports {
  readonly #known: FileParts;

  constructor(
    private readonly scanner: RecordScanner,
    private readonly history: ImportHistory,
  ) {
    this.#known = new FileParts(history.producers);
  }

  /** Returns the source as it must be read. Throws `InvalidFile`. */
  async identify(source: Source): Promise<IdentifiedSource> {
    const literal: Source = { ...source, isLiteral: true };
    let first: FileRow | undefined;
    try {
      first = await this.#firstRow(source);
    } catch (error) {
      if (!(error instanceof InvalidFile)) throw error;
      if (error.cause instanceof NoExport) return { source: literal, origin: null };
      if (await this.has(literal)) return this.#withOrigin(literal);
      // The check reports this too, after its notes on the lines that it has skipped.
      if (formatOfName(source.name) !== "csv") throw error;
    }
    if (first?.origin === undefined) return { source, origin: null };
    if (first.isConverted !== true || (await this.has(source)) || !(await this.has(literal))) return { source, origin: first.origin };
    return this.#withOrigin(literal);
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
      // An import checks every row first, so none has taken a file in a form in which it is invalid.
      if (!(error instanceof InvalidFile)) throw error;
    }
    return false;
  }

  /** Whether an earlier import began with the source's first record. */
  async hasFirstRecord(source: Source): Promise<boolean> {
    const first = await this.#firstRow(source);
    if (first === undefined) return false;
    const batcher = new Batcher(this.scanner.label);
    batcher.add(first);
    return this.#known.endsOf(batcher.hash()).size > 0;
  }

  async #withOrigin(source: Source): Promise<IdentifiedSource> {
    return { source, origin: (await this.#firstRow(source))?.origin ?? null };
  }

  async #firstRow(source: Source): Promise<FileRow | undefined> {
    const [first] = await this.scanner.open(source);
    return first;
  }
}
