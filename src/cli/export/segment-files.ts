/** Distributes records over files: one series for each topic segment, in which a file ends at midnight UTC or at its size limit. */

import { MIB } from "../../lib/units.ts";
import type { FileFormat } from "../../metadata/commands/file-commands.ts";
import type { FileRecord } from "../../services/export/formats/columns.ts";
import type { CreateEncoder, FileEncoder } from "../../services/export/formats/encoder.ts";
import { dayEndMs, filePath } from "../../services/export/formats/paths.ts";
import type { StagedFile, StagedFiles } from "./staged-files.ts";

/** The memory that the encoders of all segments may hold together. */
const BUFFERED_BYTES_MAX = 32 * MIB;

export interface SegmentFilesOptions {
  readonly streamName: string;
  /** Distinguishes the stream or topic from an earlier one with the same name. */
  readonly streamId: number;
  readonly contentType: string;
  readonly format: FileFormat;
  readonly fileBytesTarget: number;
}

export interface SegmentRecord extends FileRecord {
  readonly segment: number;
}

interface OpenFile {
  readonly file: StagedFile;
  readonly encoder: FileEncoder;
  readonly endMs: number;
  sizeBytes: number;
}

export class SegmentFiles {
  /** In the order of their creation, relative to the root. */
  readonly paths: string[] = [];
  recordCount = 0;
  sizeBytes = 0;
  readonly #options: SegmentFilesOptions;
  readonly #staged: Pick<StagedFiles, "create">;
  readonly #createEncoder: CreateEncoder;
  readonly #bySegment = new Map<number, OpenFile>();

  constructor(options: SegmentFilesOptions, staged: Pick<StagedFiles, "create">, createEncoder: CreateEncoder) {
    this.#options = options;
    this.#staged = staged;
    this.#createEncoder = createEncoder;
  }

  /** Each segment's records must arrive in order. */
  async add(records: readonly SegmentRecord[]): Promise<void> {
    for (const record of records) {
      let open = this.#bySegment.get(record.segment);
      if (open === undefined || record.timestampMs >= open.endMs || open.sizeBytes >= this.#options.fileBytesTarget) {
        if (open !== undefined) await this.#write(open, open.encoder.finish());
        open = await this.#open(record);
      }
      const bytes = open.encoder.add(record);
      if (bytes.length > 0) await this.#write(open, bytes);
    }
    this.recordCount += records.length;
    await this.#limitMemory();
  }

  async finish(): Promise<void> {
    for (const open of this.#bySegment.values()) await this.#write(open, open.encoder.finish());
    this.#bySegment.clear();
  }

  async #open({ segment, offset, timestampMs }: SegmentRecord): Promise<OpenFile> {
    const { streamName, streamId, contentType, format } = this.#options;
    const source = `export-${streamId}-${segment}`;
    const file = await this.#staged.create(filePath({ streamName, source, firstOffset: offset, firstTimestampMs: timestampMs, format }));
    const open = { file, encoder: this.#createEncoder({ contentType, segment }), endMs: dayEndMs(timestampMs), sizeBytes: 0 };
    this.#bySegment.set(segment, open);
    this.paths.push(file.path);
    return open;
  }

  /** Flushes the fullest encoders first, which keeps row groups as large as possible. */
  async #limitMemory(): Promise<void> {
    const files = [...this.#bySegment.values()];
    let excess = files.reduce((sum, { encoder }) => sum + encoder.bufferedBytes, -BUFFERED_BYTES_MAX);
    if (excess <= 0) return;
    for (const open of files.sort((left, right) => right.encoder.bufferedBytes - left.encoder.bufferedBytes)) {
      if (excess <= 0) return;
      excess -= open.encoder.bufferedBytes;
      await this.#write(open, open.encoder.flush());
    }
  }

  async #write(open: OpenFile, bytes: Uint8Array): Promise<void> {
    await open.file.append(bytes);
    open.sizeBytes += bytes.length;
    this.sizeBytes += bytes.length;
  }
}
