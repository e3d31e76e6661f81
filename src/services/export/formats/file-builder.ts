/** Builds one file from stored batches. It is given only plain data, so that it can run on another thread. */
import { RecordBatchView } from "../../../engine/records/record-batch-view.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import { assert } from "../../../lib/assert.ts";
import { decodeClaimCheck, pathOfClaimCheck } from "../../../lib/claim-check.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import type { ExportFormat } from "../../../metadata/commands/file-commands.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import type { FilePayload } from "./columns.ts";
import type { EncoderOptions, FileEncoder } from "./encoder.ts";
import { loadEncoder } from "./load-encoder.ts";

export interface FileOptions extends EncoderOptions {
  readonly format: ExportFormat;
  /** The file ends before the first record with this timestamp or a later one. */
  readonly endMs: number;
  /** The file ends once it has this size. */
  readonly bytesMax: number;
  /** What precedes a payload's path in its object key. */
  readonly payloadPrefix: string;
}

/** Batches, one after another, that hold the records of a page, which ends at `to`. */
export interface BatchPage {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** For each batch, the offsets of its records that are in the page. The others may be aborted, or belong to another stream. */
  readonly parts: readonly { readonly from: number; readonly to: number }[];
  readonly to: number;
}

export interface AddedPage {
  readonly chunks: readonly Uint8Array[];
  /** The first offset that is not in the file. Below the page's end only if the file is full. */
  readonly next: number;
  readonly isFull: boolean;
}

export interface FileEnd {
  readonly chunks: readonly Uint8Array[];
  /** Of the whole file, in hexadecimal. */
  readonly sha256: string;
  readonly misfits: readonly Misfits[];
}

/** The file is the concatenation of all chunks. Calls must not overlap, and the caller gives up the bytes that it adds. */
export interface FileBuilder {
  add(page: BatchPage): Promise<AddedPage>;
  /** Adds the rows of one of a table's files, instead of pages. */
  addFile(file: Uint8Array): Promise<Pick<AddedPage, "chunks">>;
  finish(): Promise<FileEnd>;
  /** Releases the builder, whether or not it has finished. */
  close(): void;
}

export type OpenFileBuilder = (options: FileOptions) => Promise<FileBuilder>;

/** Builds the file on the calling thread. */
export const openLocalBuilder: OpenFileBuilder = async (options) => new LocalBuilder((await loadEncoder(options.format))(options), options);

class LocalBuilder implements FileBuilder {
  readonly #hasher = new Bun.CryptoHasher("sha256");
  #sizeBytes = 0;

  constructor(
    private readonly encoder: FileEncoder,
    private readonly options: FileOptions,
  ) {}

  async add({ bytes, parts, to }: BatchPage): Promise<AddedPage> {
    const { endMs, bytesMax, payloadPrefix } = this.options;
    const chunks: Uint8Array[] = [];
    let start = 0;
    for (const part of parts) {
      const batch = new RecordBatchView(bytes, start);
      start = batch.end;
      const cursor = batch.seek(part.from);
      assert(cursor !== null, "each batch has a record of the page");
      do {
        const record = cursor.record();
        if (record.timestampMs >= endMs || this.#sizeBytes >= bytesMax) return { chunks, next: cursor.offset, isFull: true };
        const payload = cursor.isReference && record.body !== null ? payloadOf(record.body, payloadPrefix) : null;
        this.#collect(this.encoder.add(payload === null ? record : { ...record, payload }), chunks);
      } while (cursor.offset + 1 < part.to && cursor.next());
    }
    return { chunks, next: to, isFull: false };
  }

  async addFile(file: Uint8Array): Promise<Pick<AddedPage, "chunks">> {
    assert(this.encoder.addFile !== undefined, "only the files of a table are merged");
    const chunks: Uint8Array[] = [];
    for (const chunk of await this.encoder.addFile(file)) this.#collect(chunk, chunks);
    return { chunks };
  }

  async finish(): Promise<FileEnd> {
    const chunks: Uint8Array[] = [];
    this.#collect(this.encoder.finish(), chunks);
    return { chunks, sha256: this.#hasher.digest("hex"), misfits: this.encoder.misfits ?? [] };
  }

  close(): void {}

  #collect(chunk: Uint8Array, chunks: Uint8Array[]): void {
    if (chunk.length === 0) return;
    this.#hasher.update(chunk);
    this.#sizeBytes += chunk.length;
    // An encoder's buffer may be much larger than its output.
    chunks.push(chunk.length === chunk.buffer.byteLength ? chunk : chunk.slice());
  }
}

function payloadOf(claimCheck: Uint8Array, prefix: string): FilePayload {
  const claim = decodeClaimCheck(claimCheck);
  return { objectKey: prefix + pathOfClaimCheck(claim), sizeBytes: claim.size, sha256: claim.sha256 };
}

export function sizeOf(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, { length }) => sum + length, 0);
}

/** Frees the chunks once the file is created. Left to the garbage collector, they would still be in memory beside the next file. */
export async function createFile(
  store: Pick<ObjectStore, "createStreamed">,
  key: string,
  { chunks, sha256 }: Pick<FileEnd, "chunks" | "sha256">,
): Promise<"created" | "exists"> {
  const outcome = await store.createStreamed(key, iterate(chunks), { sizeBytes: sizeOf(chunks), sha256 });
  if (outcome === "created") for (const chunk of chunks) freeBuffer(chunk);
  return outcome;
}

async function* iterate(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
