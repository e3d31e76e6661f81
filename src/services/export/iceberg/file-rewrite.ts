/**
 * Writes the rows of some of a table's files into new ones. Merges, backfills and erasures all do it this way, by the rules of
 * `formats/file-memory.ts`. So the memory that it takes does not depend on the size of the files, which a larger node may have written.
 */
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import { type Backfill, backfillMark } from "../../../metadata/state/table-export.ts";
import type { LookUpSchemas } from "../../schemas/schema.ts";
import type { FileColumn } from "../formats/column-extractor.ts";
import type { ColumnMarks } from "../formats/column-marks.ts";
import type { EncodingPriority } from "../formats/encoding-priority.ts";
import { createFile, type FileBuilder, type FileOptions, type OpenFileBuilder, sizeOf } from "../formats/file-builder.ts";
import { type FileMemory, LARGE_INPUT_BYTES } from "../formats/file-memory.ts";
import { loadParquet } from "../formats/load-encoder.ts";
import type { RangeReader, RowGroup } from "../formats/parquet-input.ts";
import { DAY_MS } from "../formats/paths.ts";
import { hasAllRows } from "../formats/row-set.ts";
import { rowTooLarge } from "../formats/row-size.ts";
import type { DataFile } from "./manifest.ts";
import { asDamage, type TableDirectory } from "./table-directory.ts";
import { dataFileKey } from "./table-paths.ts";
import { SMALL_FILE_BYTES } from "./upkeep.ts";

const CONCURRENT_READS = 8;
const UNLIMITED = { endMs: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };

export interface MergeDeps {
  readonly random: Random;
  readonly openBuilder: OpenFileBuilder;
  readonly priority: EncodingPriority;
  readonly fileMemory: FileMemory;
  readonly stopping: AbortSignal;
}

export type InputFile = Omit<DataFile, "metrics">;

export interface RewriteOptions extends Pick<FileOptions, "framedParts" | "isCopy" | "keepsStoredJson" | "prefixed" | "omittedRows"> {
  /** They must be at least as new as the files. */
  readonly columns: readonly FileColumn[];
  /** The table's latest, which must have finished unless this rewrite is a part of it. */
  readonly backfill: Backfill | undefined;
  /** For the outputs' names. It is that of the inputs' version, unless this rewrite is a part of an erasure. @default none */
  readonly erasureMark?: string | undefined;
  readonly lookUp: LookUpSchemas;
}

export interface RewrittenFiles {
  readonly outputs: DataFile[];
  /** These two have an entry for each output in which a column has any. */
  readonly misfits: Misfits[];
  readonly marks: ColumnMarks[];
}

/** The inputs must be of one day. After a failure, it deletes what it has written. */
export function rewriteFiles(
  deps: MergeDeps,
  directory: TableDirectory,
  inputs: readonly InputFile[],
  options: RewriteOptions,
): Promise<RewrittenFiles> {
  return new FileRewrite(deps, directory, inputs, options).run();
}

class FileRewrite {
  readonly #result: RewrittenFiles = { outputs: [], misfits: [], marks: [] };
  /** Of each output whose create has begun. */
  readonly #keys: string[] = [];
  /** The output that is being built. */
  #builder: FileBuilder | null = null;
  #chunks: Uint8Array[] = [];

  constructor(
    private readonly deps: MergeDeps,
    private readonly directory: TableDirectory,
    private readonly inputs: readonly InputFile[],
    private readonly options: RewriteOptions,
  ) {}

  async run(): Promise<RewrittenFiles> {
    const { directory } = this;
    try {
      await this.deps.priority.giveWay();
      await this.#addInputs();
      await this.#storeOutput();
      this.#checkRecordCount();
      return this.#result;
    } catch (error) {
      await directory.delete(this.#keys.map((key) => directory.urlOf(key))).catch((failure: unknown) => {
        if (!isPicoError(failure)) throw failure;
      });
      throw error;
    } finally {
      this.#builder?.close();
    }
  }

  /** Small files are read whole, and several at a time. */
  async #addInputs(): Promise<void> {
    const { directory, inputs } = this;
    for (let at = 0; at < inputs.length; ) {
      const next = inputs.slice(at, at + CONCURRENT_READS);
      while (next.length > 1 && bytesOf(next) > SMALL_FILE_BYTES) next.pop();
      at += next.length;
      const open = async (file: InputFile) => ({ url: file.url, reader: await directory.openDataFile(file, SMALL_FILE_BYTES) });
      for (const { url, reader } of await Promise.all(next.map(open))) await this.#addFile(url, reader);
    }
  }

  async #addFile(url: string, reader: RangeReader): Promise<void> {
    const { omittedRows } = this.options;
    const { listRowGroups } = await loadParquet();
    const groups = await listRowGroups(reader).catch((error: unknown) => {
      throw asDamage(url, error);
    });
    for (const group of groups) {
      if (omittedRows !== undefined && hasAllRows(omittedRows, group.firstRow, group.rowCount)) continue;
      // Besides its largest row, a row group has only a few MiB.
      const rowBytesMin = group.uncompressedBytes - LARGE_INPUT_BYTES;
      if (rowBytesMin > this.deps.fileMemory.budgets.rowBytesMax) throw rowTooLarge(`a row of ${url}`, group.uncompressedBytes);
      // Small files share a step, which ends once they have filled a row group.
      if (await this.#addRowGroup(reader, group)) await this.deps.priority.giveWay();
    }
  }

  /** Returns whether that gave output. The turn is held only for this, because new rows would otherwise wait for the whole rewrite. */
  async #addRowGroup(reader: RangeReader, group: RowGroup): Promise<boolean> {
    const { fileMemory, stopping } = this.deps;
    const { fileBytes, tableMergeBytes } = fileMemory.budgets;
    const turn = fileMemory.newTurn();
    try {
      if (group.uncompressedBytes > LARGE_INPUT_BYTES) await turn.take(stopping);
      if (stopping.aborted) throw unavailable("the node is stopping");
      this.#builder ??= await this.#openBuilder();
      const { chunks } = await this.#builder.addRowGroup(group, await reader.read(group.start, group.end));
      this.#chunks.push(...chunks);
      if (sizeOf(this.#chunks) >= Math.max(fileBytes, tableMergeBytes)) await this.#storeOutput();
      return chunks.length > 0;
    } finally {
      turn.release();
    }
  }

  #openBuilder(): Promise<FileBuilder> {
    const { backfill: _backfill, erasureMark: _erasureMark, lookUp, ...options } = this.options;
    const { rowBytesMax } = this.deps.fileMemory.budgets;
    const unused = { contentType: "", segment: 0, payloadPrefix: "" };
    return this.deps.openBuilder({ format: "iceberg", ...options, rowBytesMax, ...unused, ...UNLIMITED }, lookUp);
  }

  async #storeOutput(): Promise<void> {
    if (this.#builder === null) return;
    const { directory } = this;
    const { backfill, erasureMark = "" } = this.options;
    const { chunks: rest, sha256, misfits, marks } = await this.#builder.finish();
    const chunks = [...this.#chunks, ...rest];
    this.#builder.close();
    this.#builder = null;
    this.#chunks = [];
    const dayStartMs = (this.inputs[0]?.day ?? 0) * DAY_MS;
    const key = dataFileKey(directory.key, dayStartMs, `merged${backfillMark(backfill)}${erasureMark}`, this.deps.random);
    this.#keys.push(key);
    await createFile(directory.store, key, { chunks, sha256 });
    this.#result.outputs.push(await directory.describeDataFile(key));
    this.#result.misfits.push(...misfits);
    this.#result.marks.push(...marks);
  }

  #checkRecordCount(): void {
    const expected = recordsOf(this.inputs) - (this.options.omittedRows?.size ?? 0);
    const found = recordsOf(this.#result.outputs);
    if (found === expected) return;
    const where = this.inputs[0]?.url ?? this.directory.location;
    throw new PicoError("corrupt", `the rewrite of ${where} has ${found} records instead of ${expected}`, { where });
  }
}

export function recordsOf(files: readonly InputFile[]): number {
  return files.reduce((sum, { recordCount }) => sum + recordCount, 0);
}

export function bytesOf(files: readonly InputFile[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
