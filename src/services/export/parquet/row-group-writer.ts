/** Turns the buffers of a file's columns into row groups, and those into a file. */
import type { SchemaElement } from "hyparquet";
import { concatBytes } from "../../../lib/bytes.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { ColumnBuffer } from "./column-buffer.ts";
import { type ChunkOptions, type ColumnChunk, encodeChunk } from "./column-chunk.ts";
import { encodeFooter, MAGIC, type RowGroup } from "./footer.ts";
import { type Leaf, leavesOf } from "./leaves.ts";

export type ColumnOptions = Pick<ChunkOptions, "triesDictionary" | "hasStatistics">;

/** The file is the concatenation of what the methods return. */
export class RowGroupWriter {
  /** In the order of the file. */
  readonly columns: readonly ColumnBuffer[];
  readonly #rowGroups: RowGroup[] = [];
  /** What has not been returned yet. */
  #parts: Uint8Array[] = [MAGIC];
  #sizeBytes = MAGIC.length;

  constructor(
    private readonly schema: readonly SchemaElement[],
    private readonly optionsOf: (leaf: Leaf) => ColumnOptions,
  ) {
    this.columns = leavesOf(schema).map((leaf) => new ColumnBuffer(leaf));
  }

  /** Empties the columns, each of which must have `rowCount` rows. */
  flush(rowCount: number): Uint8Array {
    this.#writeRowGroup(rowCount);
    return this.#takeOutput();
  }

  /** Like `flush`, and ends the file. */
  finish(rowCount: number): Uint8Array {
    this.#writeRowGroup(rowCount);
    this.#parts.push(encodeFooter(this.schema, this.#rowGroups));
    return this.#takeOutput();
  }

  #writeRowGroup(rowCount: number): void {
    if (rowCount === 0) return;
    const start = this.#sizeBytes;
    const chunks: ColumnChunk[] = [];
    for (const column of this.columns) {
      const chunk = encodeChunk(column, { ...this.optionsOf(column.leaf), offset: this.#sizeBytes, rowCount });
      column.clear();
      chunks.push(chunk);
      this.#parts.push(...chunk.parts);
      this.#sizeBytes += chunk.sizeBytes;
    }
    this.#rowGroups.push({
      chunks: chunks.map(({ metadata }) => metadata),
      rowCount,
      sizeBytes: this.#sizeBytes - start,
      uncompressedBytes: chunks.reduce((sum, { uncompressedBytes }) => sum + uncompressedBytes, 0),
    });
  }

  #takeOutput(): Uint8Array {
    const output = concatBytes(this.#parts);
    for (const part of this.#parts) freeBuffer(part);
    this.#parts = [];
    return output;
  }
}
