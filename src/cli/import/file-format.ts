/** Recognises the format of a file, and loads its reader. */
import { extname } from "node:path";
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
  ["1f8b", "is compressed with gzip; decompress it first"],
  ["28b52ffd", "is compressed with zstd; decompress it first"],
  ["504b0304", "is a spreadsheet or a ZIP archive; save the sheet as CSV, or extract the archive"],
  ["d0cf11e0", "is an Excel workbook; save the sheet as CSV"],
];
const SAMPLE_BYTES = 256;

export function formatOfName(path: string): ImportFormat | null {
  return FORMAT_BY_EXTENSION.get(extname(path).toLowerCase()) ?? null;
}

/** Throws `InvalidFile`. */
export function detectFormat(path: string, file: InputFile): ImportFormat {
  const start = Buffer.from(file.read(0, SAMPLE_BYTES));
  const problem = UNSUPPORTED_FORMATS.find(([magic]) => start.toString("hex").startsWith(magic))?.[1];
  if (problem !== undefined) throw new InvalidFile(`the file ${problem}`);
  const text = start.toString("latin1");
  const named = formatOfName(path);
  if (named !== null) return named;
  if (text.startsWith("PAR1")) return "parquet";
  // Dropping everything but visible ASCII also drops a byte order mark, and the zero bytes of UTF-16.
  if (/^\[?\{"/.test(text.replace(/[^!-~]/g, ""))) return "jsonl";
  throw new InvalidFile("the name does not show the format; use --format csv, jsonl or parquet");
}

/** Loads the Parquet and CSV libraries on first use, so that other commands do not pay for them. */
export async function loadReader(format: ImportFormat): Promise<FileReader> {
  if (format === "parquet") return (await import("./parquet/parquet-reader.ts")).readParquet;
  return format === "csv" ? (await import("./csv/csv-reader.ts")).readCsv : readJsonLines;
}
