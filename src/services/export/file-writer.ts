/**
 * Writes the next file of a stream that this node owns.
 *
 * ```
 *  encode ─▶ record the plan ─▶ create the file, unless its key exists ─▶ move the watermark
 * ```
 *
 * The owner completes any pending plan first, so each record is in exactly one file after a crash or a move. The file is held in
 * memory until it is written, because the plan needs its end and the store its hash.
 *
 * A file that exists may be an earlier attempt's, or one that was exported after the backup from which this cluster was restored. So it
 * counts as the planned one only if it holds the same records. No node replaces a file, so of two that write the same plan, the first
 * decides its bytes. The plan's size is part of the stored command, but is not compared.
 */

import type { PageSlice } from "../../engine/read/page-builder.ts";
import type { PageBounds } from "../../engine/read/stream-reader.ts";
import { concatBytes } from "../../lib/bytes.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import { FILE_SIZE_UNKNOWN } from "../../metadata/apply/files.ts";
import { isDeletedScope, tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { ExportFormat, FileCommand, FilePlan } from "../../metadata/commands/file-commands.ts";
import type { Misfits, TableCommand } from "../../metadata/commands/table-commands.ts";
import { sourceName } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { erasureMark } from "../../metadata/state/erasure-mark.ts";
import { isTableProgress, scopeIdOf } from "../../metadata/state/file-export.ts";
import { payloadsPrefix } from "../../metadata/state/payload-key.ts";
import { backfillMark, type TableExport } from "../../metadata/state/table-export.ts";
import { framedPartsOf } from "../schemas/record-decoder.ts";
import type { Schemas } from "../schemas/schemas.ts";
import { adoptDirectoryNames } from "./directory-names.ts";
import { columnsOfNewRows, columnsOfPlainFile } from "./file-columns.ts";
import type { FileStore } from "./file-service.ts";
import { type RecordSource, readForExport } from "./final-records.ts";
import type { FileColumn } from "./formats/column-extractor.ts";
import type { ColumnMarks } from "./formats/column-marks.ts";
import type { EncodingPriority } from "./formats/encoding-priority.ts";
import { type BatchPage, createFile, type FileOptions, type OpenFileBuilder, sizeOf } from "./formats/file-builder.ts";
import { type FileMemory, LARGE_INPUT_BYTES, type Turn } from "./formats/file-memory.ts";
import { holdsSameRecords } from "./formats/file-records.ts";
import { dayEndMs, filePath, fileSource } from "./formats/paths.ts";
import { dataFileKey } from "./iceberg/table-paths.ts";
import type { MarkRecorder } from "./notes/stored-marks.ts";
import { findTable } from "./table-lookup.ts";
import { widenColumns } from "./widening.ts";

const PAGE_BYTES = 512 * 1024;
/** Bounds the time that a page of tiny records takes to collect. */
const PAGE_RECORDS = 5000;
/** A file needs the turn to grow beyond this size. */
const SMALL_FILE_BYTES = 8 * MIB;
/** A file's records take at most this share of its disk's available space. The file may be larger than they are, and a plan cannot shrink. */
const SPACE_SHARE_MAX = 1 / 4;
const LOW_SPACE_RECORD_BYTES_MIN = MIB;
const UNLIMITED = Number.POSITIVE_INFINITY;

export interface FileWriterDeps {
  readonly clusterId: string;
  readonly log: Logger;
  readonly metadata: Pick<Metadata, "view" | "propose"> & { readonly clusterIdentity: string };
  readonly engine: RecordSource;
  readonly random: Random;
  readonly store: FileStore;
  readonly schemas: Pick<Schemas, "lookUpFor">;
  readonly markRecorder: MarkRecorder;
  readonly openBuilder: OpenFileBuilder;
  readonly priority: EncodingPriority;
  /** A file ends at this size, of its records or of itself. @default from the budgets */
  readonly fileBytes?: number | undefined;
  readonly fileMemory: FileMemory;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/** What the next file may hold. */
export interface FileRange {
  readonly format: ExportFormat;
  readonly from: number;
  readonly end: number;
  readonly firstTimestampMs: number;
}

export interface WrittenFile {
  /** The end of its records, to which the watermark then moves. */
  readonly to: number;
  readonly misfits: readonly Misfits[];
  /** Absent if no file was needed. */
  readonly planned?: { readonly key: string; readonly from: number };
}

interface EncodedFile extends WrittenFile {
  readonly columns: readonly FileColumn[];
  readonly marks: readonly ColumnMarks[];
  readonly chunks: Uint8Array[];
  readonly sizeBytes: number;
  readonly sha256: string;
}

interface EncodeOptions extends Pick<FileOptions, "format" | "endMs" | "bytesMax"> {
  readonly recordBytesMax: number;
}

/** The stream has moved or been deleted, its export has changed, records were erased, or it waits for a wider column. The view tells what to do instead. */
export class Superseded extends Error {}

export class FileWriter {
  /** Since the node started. */
  readonly counts = { files: 0, bytes: 0, misfits: 0 };
  readonly fileBytes: number;

  constructor(private readonly deps: FileWriterDeps) {
    this.fileBytes = deps.fileBytes ?? deps.fileMemory.budgets.fileBytes;
  }

  /** Plans a file and creates it. */
  async write(entry: StreamEntry, range: FileRange): Promise<WrittenFile> {
    const { format, from, end, firstTimestampMs } = range;
    const { streamId } = entry;
    this.deps.store.assertWritable?.();
    const scopeId = scopeIdOf(entry);
    if (format === "parquet" && entry.files?.fileCount === 0 && !(await adoptDirectoryNames(this.deps, this.#scopeOf(entry)))) {
      throw new Superseded();
    }
    if (format !== "jsonl" && this.#exportOf(entry).standardNames?.isFrozen === false) {
      await this.propose({ type: "freeze_column_names", scopeId });
    }
    if (format === "iceberg" && this.#exportOf(entry).widening?.pending.length) {
      if (this.#mustStopWaiting(entry)) await this.propose({ type: "stop_widening", scopeId });
      throw new Superseded();
    }
    const key = this.#keyOf(entry, range);
    const isTyped = format !== "jsonl" && this.#columnsOf(entry).length > 0;
    const bytesMax = isTyped ? Math.min(this.fileBytes, this.deps.fileMemory.budgets.typedFileBytes) : this.fileBytes;
    const limits = { format, endMs: dayEndMs(firstTimestampMs), bytesMax, recordBytesMax: this.#recordBytesMax };
    const written = await this.#encode(entry, from, end, limits, async (file) => {
      await this.#requireWideColumns(entry, file);
      const plan = { to: file.to, key, format, sizeBytes: format === "iceberg" ? FILE_SIZE_UNKNOWN : file.sizeBytes };
      await this.propose({ type: "plan_file", streamId, from, plan });
      await this.#create(entry, plan, file);
    });
    return { ...written, planned: { key, from } };
  }

  get #recordBytesMax(): number {
    const availableBytes = this.deps.store.availableBytes?.() ?? UNLIMITED;
    return Math.min(this.fileBytes, Math.max(LOW_SPACE_RECORD_BYTES_MIN, Math.floor(availableBytes * SPACE_SHARE_MAX)));
  }

  /** The key of a table's file is unique, so its plan needs no size. */
  #keyOf(entry: StreamEntry, { format, from, firstTimestampMs }: FileRange): string {
    const { metadata, store, random } = this.deps;
    if (format !== "iceberg") {
      const source = fileSource(metadata.clusterIdentity, entry.streamId);
      const prefixed = format === "jsonl" ? [] : this.#prefixedOf(entry);
      return filePath({ streamName: this.#nameOf(entry), source, firstOffset: from, firstTimestampMs, format, prefixed });
    }
    const table = findTable(metadata, store, scopeIdOf(entry));
    if (table === null) throw new Superseded();
    const marks = backfillMark(table.backfill) + erasureMark(this.#exportOf(entry).erasure);
    return dataFileKey(table.directory.key, firstTimestampMs, `${entry.streamId}-${from}${marks}`, random);
  }

  /** Makes sure that the file of an earlier plan exists. The stream's `end` is below the plan's if it has lost a part of its WAL. */
  async resume(entry: StreamEntry, from: number, end: number, plan: FilePlan): Promise<WrittenFile> {
    return { ...(await this.#completePlan(entry, from, end, plan)), planned: { key: plan.key, from } };
  }

  async #completePlan(entry: StreamEntry, from: number, end: number, plan: FilePlan): Promise<WrittenFile> {
    const { store } = this.deps;
    store.assertWritable?.();
    const unlimited = { format: plan.format, endMs: UNLIMITED, bytesMax: UNLIMITED, recordBytesMax: UNLIMITED };
    const exists = (await store.size(plan.key)) !== null;
    // With typed columns it is encoded again, to count the values that do not fit.
    if (exists && plan.format === "iceberg" && this.#columnsOf(entry).length === 0) return { to: plan.to, misfits: [] };
    if (!exists) {
      return this.#encode(entry, from, plan.to, unlimited, async (file) => {
        await this.#requireWideColumns(entry, file);
        await this.#create(entry, plan, file);
      });
    }
    const { misfits } = await this.#encode(entry, from, Math.min(end, plan.to), unlimited, (file) => this.#checkFound(plan, file));
    return { to: plan.to, misfits };
  }

  /** Moves the watermark. */
  async finish(streamId: number, format: ExportFormat, { to, misfits, planned }: WrittenFile, flushedIndex: number): Promise<void> {
    const isTable = format === "iceberg";
    if (!isTable && misfits.length === 0) return this.propose({ type: "finish_file", streamId, to, flushedIndex });
    try {
      await this.propose({ type: "finish_typed_file", streamId, to, flushedIndex, isTable, misfits });
    } catch (error) {
      if (error instanceof Superseded && isTable && planned !== undefined) await this.#deleteIfAbandoned(streamId, planned);
      throw error;
    }
    for (const { count } of misfits) this.counts.misfits += count;
  }

  /** A table's file can never join it if its plan is gone while the watermark has not moved. */
  async #deleteIfAbandoned(streamId: number, { key, from }: NonNullable<WrittenFile["planned"]>): Promise<void> {
    const { metadata, store, log } = this.deps;
    const entry = metadata.view.streamById(streamId);
    const progress = entry !== null && isTableProgress(entry) ? entry.files : entry?.otherFiles;
    if (progress?.exportedOffset !== from || progress.plan?.key === key) return;
    await store.delete([key]).catch((error: unknown) => {
      if (!isPicoError(error)) throw error;
      log.warn("failed to delete a table's unused files", { key, error });
    });
  }

  /** Throws `Superseded` if a number of the file needs a wider column. */
  async #requireWideColumns(entry: StreamEntry, { columns, marks }: EncodedFile): Promise<void> {
    if (await widenColumns(this.deps, this.#scopeOf(entry), columns, marks)) throw new Superseded();
  }

  /** Nobody can state a type for a deleted stream, and its export is given up if it keeps failing. Rows with nulls still have their bodies. */
  #mustStopWaiting(entry: StreamEntry): boolean {
    const scope = tableExportOf(this.deps.metadata.view, scopeIdOf(entry));
    return scope !== null && isDeletedScope(scope) && Boolean(scope.backfill?.error ?? scope.table?.error ?? entry.files?.error);
  }

  #scopeOf(entry: StreamEntry): { readonly scopeId: number; readonly name: string } {
    return { scopeId: scopeIdOf(entry), name: this.#nameOf(entry) };
  }

  /** Throws `Superseded` if the stream is gone, as it is once its last export has been given up. Its topic may then be gone too. */
  #nameOf(entry: StreamEntry): string {
    const { view } = this.deps.metadata;
    if (view.streamById(entry.streamId) === null) throw new Superseded();
    return sourceName(view, entry);
  }

  #exportOf(entry: StreamEntry): TableExport {
    return tableExportOf(this.deps.metadata.view, scopeIdOf(entry)) ?? {};
  }

  #columnsOf(entry: StreamEntry): readonly FileColumn[] {
    const scope = this.#exportOf(entry);
    return isTableProgress(entry) ? columnsOfNewRows(scope) : columnsOfPlainFile(scope);
  }

  #prefixedOf(entry: StreamEntry): readonly string[] {
    return this.#exportOf(entry).standardNames?.prefixed ?? [];
  }

  /** Throws `Superseded` if the command is rejected. */
  async propose(command: FileCommand | TableCommand): Promise<void> {
    if (!(await this.deps.metadata.propose(command).outcome).applied) throw new Superseded();
  }

  /** `entry` is the one by which the records were read. Throws `Superseded` if some may have been erased since, so that they are read again. */
  async #create(entry: StreamEntry, plan: FilePlan, file: EncodedFile): Promise<void> {
    const { metadata, store } = this.deps;
    const current = metadata.view.streamById(entry.streamId);
    if (current !== null && !Bun.deepEquals(current.erased, entry.erased)) throw new Superseded();
    if ((await createFile(store, plan.key, file)) === "created") {
      this.counts.files += 1;
      this.counts.bytes += file.sizeBytes;
    } else await this.#checkFound(plan, file);
  }

  /** Taking a different file for the planned one would leave records out. */
  async #checkFound({ key, format, to }: FilePlan, file: EncodedFile): Promise<void> {
    const { store } = this.deps;
    // The key of a table's file has a random part, so it can only come from this plan.
    if (format === "iceberg") return;
    const found = await store.read(key);
    if (found === null) throw unavailable(`${key} was removed while it was being written`);
    if (Bun.CryptoHasher.hash("sha256", found, "hex") === file.sha256) return;
    if (await holdsSameRecords(format, found, concatBytes(file.chunks), to)) return;
    const problem = `${store.description}/${key} exists with other records, as after a restore from a backup`;
    throw new PicoError("conflict", `${problem}; move it and the stream's later files away`);
  }

  /** Calls `use` while the file counts against the memory bound. */
  async #encode(
    entry: StreamEntry,
    from: number,
    end: number,
    { recordBytesMax, ...limits }: EncodeOptions,
    use: (file: EncodedFile) => Promise<void>,
  ): Promise<WrittenFile> {
    const { clusterId, schemas, openBuilder, priority, fileMemory, stopping } = this.deps;
    const segment = entry.segment?.segmentId ?? 0;
    // Like the columns, these must be at least as new as the key of the file.
    const framedParts = framedPartsOf((tableExportOf(this.deps.metadata.view, scopeIdOf(entry)) ?? entry).settings);
    const options = {
      ...limits,
      framedParts,
      contentType: framedParts.includes("body") ? "application/json" : entry.settings.contentType,
      segment,
      columns: this.#columnsOf(entry),
      prefixed: this.#prefixedOf(entry),
      payloadPrefix: payloadsPrefix(clusterId),
      rowBytesMax: fileMemory.budgets.rowBytesMax,
    };
    const builder = await openBuilder(options, schemas.lookUpFor(scopeIdOf(entry)));
    const chunks: Uint8Array[] = [];
    const turn = fileMemory.newTurn();
    const encodePages = async (): Promise<EncodedFile> => {
      let to = from;
      for (let recordBytes = 0; to < end && recordBytes < recordBytesMax; ) {
        if (sizeOf(chunks) > SMALL_FILE_BYTES) await turn.take(stopping);
        if (stopping.aborted) throw new Superseded();
        const bytesMax = Math.min(PAGE_BYTES, recordBytesMax - recordBytes);
        const page = await this.#readPage(entry, { from: to, end, recordsMax: PAGE_RECORDS, bytesMax }, turn);
        if (page === null) {
          await turn.take(stopping);
          continue;
        }
        recordBytes += page.recordBytes;
        const added = await builder.add(page.batches);
        chunks.push(...added.chunks);
        to = added.next;
        if (added.isFull) break;
      }
      const { chunks: rest, sha256, misfits, marks } = await builder.finish();
      chunks.push(...rest);
      return { to, misfits, columns: options.columns, marks, chunks, sizeBytes: sizeOf(chunks), sha256 };
    };
    try {
      const file = await priority.encodeNewRows(encodePages);
      await use(file);
      await this.deps.markRecorder.record(scopeIdOf(entry), file.marks);
      return { to: file.to, misfits: file.misfits };
    } finally {
      builder.close();
      turn.release();
    }
  }

  /** Returns null if the page is large and another file has the turn. Keeping the page during the wait would defeat the turn. */
  async #readPage(entry: StreamEntry, bounds: PageBounds, turn: Turn): Promise<{ batches: BatchPage; recordBytes: number } | null> {
    const { slices, next, bytesLeft } = await readForExport(this.deps.engine, entry, bounds);
    if (batchBytesOf(slices) > LARGE_INPUT_BYTES && !turn.tryTake()) return null;
    return { batches: packPage(slices, next), recordBytes: bounds.bytesMax - bytesLeft };
  }
}

function batchBytesOf(slices: readonly PageSlice[]): number {
  return slices.reduce((sum, { batch }) => sum + batch.byteLength, 0);
}

/** Copies the batches, which share their buffers with the caches. */
function packPage(slices: readonly PageSlice[], to: number): BatchPage {
  const bytes = new Uint8Array(batchBytesOf(slices));
  let at = 0;
  for (const { batch } of slices) {
    bytes.set(batch.bytes.subarray(batch.start, batch.end), at);
    at += batch.byteLength;
  }
  return { bytes, parts: slices.map((slice) => ({ from: slice.from, to: slice.to })), to };
}
