import type { FileFormat } from "../../../metadata/commands/file-commands.ts";
import type { CreateEncoder } from "./encoder.ts";
import { JsonLinesEncoder } from "./json-lines-encoder.ts";

/** Loads the Parquet library on first use, so that a process that writes no files does not pay for it. */
export async function loadEncoder(format: FileFormat): Promise<CreateEncoder> {
  if (format === "jsonl") return (options) => new JsonLinesEncoder(options);
  const { ParquetEncoder } = await import("./parquet-encoder.ts");
  return (options) => new ParquetEncoder(options);
}
