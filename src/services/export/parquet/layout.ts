/**
 * The layouts of Parquet files that this version writes. They differ only in the footer, and every release reads both.
 *
 * | | 3, of release 0.5.0 | 4, as `parquet.thrift` and `LogicalTypes.md` ask of writers |
 * | --- | --- | --- |
 * | the file's version | 2 | 1 |
 * | a chunk's `file_offset` | its position | 0 |
 * | a chunk's encodings | those of its values | also RLE, if it has levels |
 * | a timestamp without a zone | only the logical type | also the converted type |
 *
 * Other bytes for the same records need a new layout, because older nodes recognize a planned file by its size.
 */
export type ParquetLayout = 3 | 4;

export const CURRENT_LAYOUT: ParquetLayout = 4;
/** Only for completing a file that a node of 0.5.0 has planned. */
export const PREVIOUS_LAYOUT: ParquetLayout = 3;
