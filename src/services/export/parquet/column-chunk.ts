/**
 * Writes one column of a row group: a dictionary page if that pays, and one data page, because a row group is small.
 *
 * ```
 *  dictionary page:        header | zstd(distinct values)
 *  data page, version 2:   header | repetition levels | definition levels | zstd(values, or their indexes)
 * ```
 *
 * A delta encoding would be smaller, but fastparquet misreads it, and some readers of Spark lack it.
 */
import { ByteWriter } from "../../../lib/bytes.ts";
import { boundsOf } from "./bounds.ts";
import type { ColumnBuffer } from "./column-buffer.ts";
import { buildDictionary, type Dictionary } from "./dictionary.ts";
import { physicalTypeOf } from "./footer.ts";
import { bitWidthOf, packBits, writeRuns } from "./runs.ts";
import { type ThriftStruct, writeStruct } from "./thrift.ts";

const ZSTD_LEVEL = 1;
/** These numbers, and the ids of the fields below, are those of the format's `parquet.thrift`. */
const ZSTD_CODEC = 6;
const ENCODINGS = { plain: 0, runs: 3, dictionary: 8 } as const;
const PAGE_TYPES = { dictionary: 2, data: 3 } as const;

export interface ChunkOptions {
  /** The chunk's position in the file. */
  readonly offset: number;
  readonly rowCount: number;
  readonly triesDictionary: boolean;
  readonly hasStatistics: boolean;
}

export interface ColumnChunk {
  readonly parts: readonly Uint8Array[];
  readonly sizeBytes: number;
  readonly uncompressedBytes: number;
  /** Its entry in the footer. */
  readonly metadata: ThriftStruct;
}

interface Page extends Omit<ColumnChunk, "metadata"> {
  readonly type: number;
  readonly encoding: number;
}

/** The result shares no memory with the column's values. */
export function encodeChunk(column: ColumnBuffer, options: ChunkOptions): ColumnChunk {
  const { offset, rowCount, triesDictionary, hasStatistics } = options;
  const dictionary = triesDictionary ? buildDictionary(column.values, column.entryCount - column.nullCount) : null;
  const dataPage = encodeDataPage(column, rowCount, dictionary);
  const pages = dictionary === null ? [dataPage] : [encodeDictionaryPage(dictionary), dataPage];
  const sizeBytes = pages.reduce((sum, page) => sum + page.sizeBytes, 0);
  const uncompressedBytes = pages.reduce((sum, page) => sum + page.uncompressedBytes, 0);
  const encodings = pages.map(({ encoding }) => encoding);
  if (column.leaf.definitionLevel > 0) encodings.push(ENCODINGS.runs);
  const details: ThriftStruct = {
    type: [1, physicalTypeOf(column.leaf.element)],
    encodings: [2, encodings],
    path: [3, column.leaf.path],
    codec: [4, ZSTD_CODEC],
    entryCount: [5, BigInt(column.entryCount)],
    uncompressedBytes: [6, BigInt(uncompressedBytes)],
    compressedBytes: [7, BigInt(sizeBytes)],
    dataPageOffset: [9, BigInt(offset + sizeBytes - dataPage.sizeBytes)],
    dictionaryPageOffset: [11, dictionary === null ? undefined : BigInt(offset)],
    statistics: [12, hasStatistics ? statisticsOf(column, dictionary) : undefined],
    // From this, Java's reader learns that the dictionary has every value, and can skip the row group by it.
    pageCounts: [13, dictionary === null ? undefined : pages.map(pageCountOf)],
  };
  const metadata: ThriftStruct = { offset: [2, 0n], details: [3, details] };
  return { parts: pages.flatMap(({ parts }) => parts), sizeBytes, uncompressedBytes, metadata };
}

function pageCountOf({ type, encoding }: Page): ThriftStruct {
  return { type: [1, type], encoding: [2, encoding], count: [3, 1] };
}

function statisticsOf(column: ColumnBuffer, dictionary: Dictionary | null): ThriftStruct {
  const { element } = column.leaf;
  const bounds = boundsOf((dictionary ?? column).values, element);
  return {
    nullCount: [3, BigInt(column.nullCount)],
    upper: [5, bounds?.upper.bytes],
    lower: [6, bounds?.lower.bytes],
    isUpperExact: [7, bounds?.upper.isExact],
    isLowerExact: [8, bounds?.lower.isExact],
    // A NaN fits no column.
    nanCount: [9, element.type === "DOUBLE" ? 0n : undefined],
  };
}

function encodeDictionaryPage({ values, valueCount }: Dictionary): Page {
  const header: ThriftStruct = { valueCount: [1, valueCount], encoding: [2, ENCODINGS.plain] };
  const kind = { type: PAGE_TYPES.dictionary, encoding: ENCODINGS.plain };
  return encodePage(kind, { dictionaryHeader: [7, header] }, new Uint8Array(0), values);
}

function encodeDataPage(column: ColumnBuffer, rowCount: number, dictionary: Dictionary | null): Page {
  const { isInList, definitionLevel } = column.leaf;
  const levels = new ByteWriter();
  if (isInList) writeRuns(levels, column.repetitionLevels.written(), 1);
  const repetitionBytes = levels.length;
  if (definitionLevel > 0) writeRuns(levels, column.definitionLevels.written(), bitWidthOf(definitionLevel));
  const encoding = dictionary === null ? ENCODINGS.plain : ENCODINGS.dictionary;
  const header: ThriftStruct = {
    entryCount: [1, column.entryCount],
    nullCount: [2, column.nullCount],
    rowCount: [3, rowCount],
    encoding: [4, encoding],
    definitionBytes: [5, levels.length - repetitionBytes],
    repetitionBytes: [6, repetitionBytes],
  };
  const values = dictionary === null ? plainValuesOf(column) : indexesOf(dictionary);
  return encodePage({ type: PAGE_TYPES.data, encoding }, { dataHeader: [8, header] }, levels.written(), values);
}

function plainValuesOf({ leaf, values }: ColumnBuffer): Uint8Array {
  if (leaf.element.type !== "BOOLEAN") return values;
  const output = new ByteWriter();
  packBits(output, values, 1);
  return output.written();
}

function indexesOf({ indexes, bitWidth }: Dictionary): Uint8Array {
  const output = new ByteWriter();
  output.u8(bitWidth);
  writeRuns(output, indexes, bitWidth);
  return output.written();
}

function encodePage(kind: Pick<Page, "type" | "encoding">, headerOfType: ThriftStruct, levels: Uint8Array, values: Uint8Array): Page {
  const compressed = Bun.zstdCompressSync(values, { level: ZSTD_LEVEL });
  const start = new ByteWriter();
  writeStruct(start, {
    type: [1, kind.type],
    uncompressedBytes: [2, levels.length + values.length],
    compressedBytes: [3, levels.length + compressed.length],
    ...headerOfType,
  });
  start.bytes(levels);
  return {
    ...kind,
    parts: [start.written(), compressed],
    sizeBytes: start.length + compressed.length,
    uncompressedBytes: start.length + values.length,
  };
}
