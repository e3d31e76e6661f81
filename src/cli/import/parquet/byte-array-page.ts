/**
 * The usual page of a column of strings: version 1, with each value after its length. The library would make an object for every value,
 * and collecting those takes longer than copying the strings.
 */
import type { DataReader, SchemaTree } from "hyparquet";
import { readRleBitPackedHybrid } from "hyparquet/src/encoding.js";
import { getMaxDefinitionLevel, getMaxRepetitionLevel } from "hyparquet/src/schema.js";

const LENGTH_BYTES = 4;
const BYTE_LEVEL_MAX = 255;

export class ByteArrayPage {
  /** Each is empty if the column has only the level 0. */
  readonly repetitionLevels: ArrayLike<number>;
  readonly definitionLevels: ArrayLike<number>;
  /** Where the current value is in `bytes`. */
  start = 0;
  end: number;
  readonly #view: DataView;

  constructor(
    readonly bytes: Uint8Array,
    entryCount: number,
    schemaPath: SchemaTree[],
  ) {
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const reader = { view: this.#view, offset: 0 };
    this.repetitionLevels = readLevels(reader, getMaxRepetitionLevel(schemaPath), entryCount);
    this.definitionLevels = readLevels(reader, getMaxDefinitionLevel(schemaPath), entryCount);
    this.end = reader.offset;
  }

  /** Moves to the next value. */
  advance(): void {
    this.start = this.end + LENGTH_BYTES;
    this.end = this.start + this.#view.getUint32(this.end, true);
    if (this.end > this.bytes.length) throw new Error("a value extends past the end of its page");
  }

  current(): Uint8Array {
    return this.bytes.subarray(this.start, this.end);
  }
}

function readLevels(reader: DataReader, levelMax: number, count: number): ArrayLike<number> {
  if (levelMax === 0) return new Uint8Array(0);
  const levels = levelMax > BYTE_LEVEL_MAX ? new Uint32Array(count) : new Uint8Array(count);
  readRleBitPackedHybrid(reader, 32 - Math.clz32(levelMax), levels);
  return levels;
}
