import type { ExportFormat } from "../../../metadata/commands/file-commands.ts";
import type { CreateEncoder } from "./encoder.ts";
import { JsonLinesEncoder } from "./json-lines-encoder.ts";

type Parquet = typeof import("./parquet-encoder.ts") & typeof import("./parquet-input.ts");

let parquet: Promise<Parquet> | null = null;

/** Loads the Parquet code on first use, so that a process that writes no files does not pay for it. */
export function loadParquet(): Promise<Parquet> {
  parquet ??= Promise.all([import("./parquet-encoder.ts"), import("./parquet-input.ts")]).then(([output, input]) => ({
    ...output,
    ...input,
  }));
  return parquet;
}

export async function loadEncoder(format: ExportFormat): Promise<CreateEncoder> {
  if (format === "jsonl") return (options) => new JsonLinesEncoder(options);
  const { ParquetEncoder } = await loadParquet();
  return (options) => new ParquetEncoder(options, format === "iceberg");
}
