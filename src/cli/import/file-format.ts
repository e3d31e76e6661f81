/** Recognises the format of a file, and loads its reader. */
import { basename, extname } from "node:path";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { openDecompressed } from "./input/decompress.ts";
import type { InputFile } from "./input/input-file.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { readJsonLines } from "./input/json-lines-reader.ts";
import type { FileReader, ImportFormat } from "./input/reader.ts";

const FORMAT_BY_EXTENSION: ReadonlyMap<string, ImportFormat> = new Map([
  [".parquet", "parquet"],
  [".jsonl", "jsonl"],
  [".ndjson", "jsonl"],
  [".json", "jsonl"],
  [".csv", "csv"],
  [".tsv", "csv"],
]);

/** The first bytes of files that people try to import, in hexadecimal. */
const UNSUPPORTED_FORMATS: readonly (readonly [magic: string, problem: string])[] = [
  ["504b0304", "is a spreadsheet or a ZIP archive; save the sheet as CSV, or extract the archive"],
  ["4f626a01", "is Avro; save it as Parquet"],
  ["4152524f5731", "is Arrow or Feather; save it as Parquet"],
  ["d0cf11e0", "is an Excel workbook; save the sheet as CSV"],
];
const SAMPLE_BYTES = 256;
/** The content shows the compression, so these only hide the format's extension. */
const COMPRESSION_EXTENSION = /\.(?:gz|gzip|zst|zstd)$/i;
/** Compressed files, archives, other formats of tables, and the parts that Spark and Hive write. */
const DATA_NAME =
  /\.(?:gz|gzip|zst|zstd|bz2|xz|lz4|br|snappy|deflate|zip|7z|tar|tgz|xlsx?|ods|orc|avro|arrow|feather|ipc|pq|parq|psv|tab)$|^part-\d|^\d{6}_\d|\.(?:jsonl|ndjson|csv)\.\d+$/i;

export function formatOfName(path: string): ImportFormat | null {
  return FORMAT_BY_EXTENSION.get(extname(path.replace(COMPRESSION_EXTENSION, "")).toLowerCase()) ?? null;
}

/** Whether the name is that of a file with rows, as opposed to a note, a script or a backup. */
export function isDataName(path: string): boolean {
  return DATA_NAME.test(basename(path));
}

/** Whether a file has no extension, as those of Hive and Athena, and is Parquet or JSON. With another extension, it may be a backup. */
export async function showsFormat(path: string): Promise<boolean> {
  if (extname(path.replace(COMPRESSION_EXTENSION, "")) !== "") return false;
  try {
    using file = await openDecompressed(path);
    return formatOfContent(file) !== null;
  } catch (error) {
    if (error instanceof InvalidFile || errnoOf(error) !== null) return false;
    throw error;
  }
}

/** Throws `InvalidFile`. */
export function detectFormat(path: string, file: InputFile): ImportFormat {
  const start = file.read(0, SAMPLE_BYTES).toHex();
  const problem = UNSUPPORTED_FORMATS.find(([magic]) => start.startsWith(magic))?.[1];
  if (problem !== undefined) throw new InvalidFile(`the file ${problem}`);
  const format = formatOfName(path) ?? formatOfContent(file);
  if (format === null) throw new InvalidFile("the name does not show the format; use --format csv, jsonl or parquet");
  return format;
}

function formatOfContent(file: InputFile): ImportFormat | null {
  const text = Buffer.from(file.read(0, SAMPLE_BYTES)).toString("latin1");
  if (text.startsWith("PAR1")) return "parquet";
  // Dropping everything but visible ASCII also drops a byte order mark, and the zero bytes of UTF-16.
  return /^\[?\{"/.test(text.replace(/[^!-~]/g, "")) ? "jsonl" : null;
}

/** Loads the Parquet and CSV libraries on first use, so that other commands do not pay for them. */
export async function loadReader(format: ImportFormat): Promise<FileReader> {
  if (format === "parquet") return (await import("./parquet/parquet-reader.ts")).readParquet;
  return format === "csv" ? (await import("./csv/csv-reader.ts")).readCsv : readJsonLines;
}
