/** Reads the values of one Parquet column chunk, a page at a time. A row group can be far larger than memory. */
import { brotliDecompressSync, gunzipSync } from "node:zlib";
import type { ColumnMetaData, Compressors, DecodedArray, PageHeader, SchemaTree } from "hyparquet";
import { parquetHeader } from "hyparquet/src/column.js";
import { DEFAULT_PARSERS } from "hyparquet/src/convert.js";
import { decompressPage, readDataPage, readDataPageV2 } from "hyparquet/src/datapage.js";
import { readPlain } from "hyparquet/src/plain.js";
import { KIB, MIB } from "../../../lib/units.ts";
import type { InputFile } from "../input/input-file.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { decompressLz4, decompressLz4Raw } from "./lz4-page.ts";

/** The library itself decodes Snappy. */
const DECOMPRESSORS: Compressors = {
  ZSTD: (bytes) => Bun.zstdDecompressSync(bytes),
  GZIP: (bytes) => gunzipSync(bytes),
  BROTLI: (bytes) => brotliDecompressSync(bytes),
  LZ4: decompressLz4,
  LZ4_RAW: decompressLz4Raw,
};
/** A page header does not state its length. Only statistics of long values make it large. */
const HEADER_BYTES_USUAL = 4 * KIB;
const HEADER_BYTES_MAX = 16 * MIB;

/** A value of a physical type, before its annotation is applied. */
export type PhysicalValue = boolean | number | bigint | Uint8Array;

export class ColumnCursor {
  readonly #file: InputFile;
  readonly #column: ColumnMetaData;
  readonly #schemaPath: SchemaTree[];
  readonly #definitionMax: number;
  #position: number;
  /** The entries, with or without a value, in the pages that are not loaded yet. */
  #unloadedCount: number;
  #dictionary: DecodedArray = [];
  /** The text of each value of the dictionary that has been formatted. */
  #dictionaryTexts: (string | undefined)[] = [];
  #values: DecodedArray = [];
  #isDictionaryEncoded = false;
  #definitions: ArrayLike<number> = [];
  #repetitions: ArrayLike<number> = [];
  #entryCount = 0;
  #entry = 0;
  #value = 0;

  /** `schemaPath` leads from the root to the column. */
  constructor(file: InputFile, column: ColumnMetaData, schemaPath: SchemaTree[]) {
    if (column.codec !== "UNCOMPRESSED" && column.codec !== "SNAPPY" && !(column.codec in DECOMPRESSORS)) {
      throw new InvalidFile(`the compression ${column.codec} is not supported; save the file with snappy, zstd, gzip, brotli or lz4`);
    }
    this.#file = file;
    this.#column = column;
    this.#schemaPath = schemaPath;
    this.#definitionMax = schemaPath.slice(1).filter(({ element }) => element.repetition_type !== "REQUIRED").length;
    this.#position = Number(column.dictionary_page_offset || column.data_page_offset);
    this.#unloadedCount = Number(column.num_values);
  }

  /** The repetition level of the next entry, or 0 after the last one. */
  repetition(): number {
    if (this.#entry === this.#entryCount && this.#unloadedCount <= 0) return 0;
    this.#load();
    return this.#repetitions[this.#entry] ?? 0;
  }

  /** The definition level of the next entry. */
  definition(): number {
    this.#load();
    return this.#definitions[this.#entry] ?? this.#definitionMax;
  }

  /** Consumes the next entry. Returns null if it has no value. */
  take(): PhysicalValue | null {
    const isDefined = this.definition() === this.#definitionMax;
    this.#entry += 1;
    if (!isDefined) return null;
    const stored = this.#values[this.#value++];
    const value: PhysicalValue | undefined = this.#isDictionaryEncoded ? this.#dictionary[stored] : stored;
    if (value === undefined) throw new Error("a page lacks a value");
    return value;
  }

  /** Like `take`, but returns the value's text. A value of the dictionary is formatted only once, so `format` must always be the same. */
  takeFormatted(format: (value: PhysicalValue) => string): string | null {
    const value = this.take();
    if (value === null) return null;
    if (!this.#isDictionaryEncoded) return format(value);
    const index: number = this.#values[this.#value - 1];
    this.#dictionaryTexts[index] ??= format(value);
    return this.#dictionaryTexts[index];
  }

  #load(): void {
    while (this.#entry === this.#entryCount) {
      if (this.#unloadedCount <= 0) throw new Error("a column has fewer values than the file has rows");
      const header = this.#readHeader();
      const bytes = this.#file.read(this.#position, header.compressed_page_size);
      if (bytes.length !== header.compressed_page_size) throw new Error("a page extends past the end of the file");
      if (header.crc !== undefined && header.crc >>> 0 !== Bun.hash.crc32(bytes)) throw new Error("a page has a wrong checksum");
      this.#position += bytes.length;
      this.#decode(header, bytes);
    }
  }

  #readHeader(): PageHeader {
    for (let length = HEADER_BYTES_USUAL; ; length *= 16) {
      const bytes = this.#file.read(this.#position, length);
      const isLastAttempt = bytes.length < length || length >= HEADER_BYTES_MAX;
      const reader = { view: new DataView(bytes.buffer), offset: 0 };
      try {
        const header = parquetHeader(reader);
        if (reader.offset >= bytes.length) throw new Error("a page header is incomplete");
        this.#position += reader.offset;
        return header;
      } catch (error) {
        if (isLastAttempt) throw error;
      }
    }
  }

  #decode(header: PageHeader, bytes: Uint8Array): void {
    const { type, codec, path_in_schema: pathInSchema } = this.#column;
    const schemaPath = this.#schemaPath;
    const element = schemaPath.at(-1)?.element ?? { name: "" };
    const decoder = { type, codec, pathInSchema, schemaPath, element, compressors: DECOMPRESSORS, parsers: DEFAULT_PARSERS };
    const decompressed = () => decompressPage(bytes, header.uncompressed_page_size, codec, DECOMPRESSORS);
    const { dictionary_page_header: dictionary, data_page_header: version1, data_page_header_v2: version2 } = header;
    if (dictionary !== undefined) {
      const { buffer, byteOffset, length } = decompressed();
      const reader = { view: new DataView(buffer, byteOffset, length), offset: 0 };
      this.#dictionary = readPlain(reader, type, dictionary.num_values, element.type_length);
      this.#dictionaryTexts = new Array(this.#dictionary.length);
      return;
    }
    const data = version1 ?? version2;
    if (data === undefined) throw new Error(`a page has the unknown type ${header.type}`);
    const page = version1 === undefined ? readDataPageV2(bytes, header, decoder) : readDataPage(decompressed(), version1, decoder);
    this.#values = page.dataPage;
    this.#isDictionaryEncoded = data.encoding.endsWith("_DICTIONARY");
    this.#definitions = page.definitionLevels;
    this.#repetitions = page.repetitionLevels;
    this.#entryCount = data.num_values;
    this.#unloadedCount -= data.num_values;
    this.#entry = 0;
    this.#value = 0;
  }
}
