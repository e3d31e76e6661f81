/** Spark's CSV differs from everyone else's: by default it has no header, and it escapes a quote with a backslash. */
import { basename } from "node:path";
import { BACKSLASH } from "../../../lib/encoding/ascii.ts";
import { MIB } from "../../../lib/units.ts";
import type { InputFile } from "../input/input-file.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import type { ReadContext } from "../input/reader.ts";
import { textLines } from "../input/text-lines.ts";
import type { CsvDialect } from "./csv-dialect.ts";
import { csvRows } from "./csv-rows.ts";

/** The UUID is the same for all files of one write. */
const SPARK_NAME = /^part-\d+-(?:tid-\d+-)?([\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12})/;

function sparkJobOf({ name }: ReadContext): string | undefined {
  return SPARK_NAME.exec(basename(name))?.[1];
}

export function isSparkFile(context: ReadContext): boolean {
  return sparkJobOf(context) !== undefined;
}

/** Whether Spark wrote the file with its default escape, which shows in that the whole file can be read with it. */
export function hasBackslashEscapes(file: InputFile, context: ReadContext, delimiterOf: () => string): boolean {
  if (sparkJobOf(context) === undefined || !file.chunks(MIB).some((chunk) => chunk.includes(BACKSLASH))) return false;
  const dialect: CsvDialect = { delimiter: delimiterOf(), escape: "\\", isPadded: false };
  try {
    const lines = textLines(file, { ...context, advance: () => {} }).map(({ bytes }) => bytes);
    return csvRows(lines, 1, dialect).every(() => true);
  } catch (error) {
    if (error instanceof InvalidFile) return false;
    throw error;
  }
}

/** Keeps a row of text from being taken for the header unnoticed. `names` describes the row. Throws `InvalidFile`. */
export function checkSparkHeader(names: string, context: ReadContext): void {
  const job = sparkJobOf(context);
  if (job === undefined) return;
  const remedy = "Spark writes no header by default; if there is none, name the columns with --columns";
  const first = context.sparkHeaders.get(job);
  if (first === undefined) context.note(`took ${names} as the header. ${remedy}`);
  else if (first !== names) throw new InvalidFile(`the file starts with ${names}, but another part of its table with ${first}. ${remedy}`);
  context.sparkHeaders.set(job, names);
}
