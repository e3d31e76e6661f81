/**
 * Moves the frames of a dead registration from large files into small ones, so that a trim can free them a few at a time. It takes them
 * from the end of a file and then truncates it, which needs free space for only one small file.
 *
 * Invariant: after a crash at any point, every segment has at least one frame, and all of its frames have the same bytes.
 */
import type { WalDirectory } from "../../../io/storage/file/wal-directory.ts";
import type { EpochFiles } from "./local-epoch-files.ts";
import {
  encodeFrameHeader,
  FRAME_HEADER_BYTES,
  type FrameLocation,
  frameBytes,
  parseWalFileName,
  WAL_PAGE_BYTES,
} from "./local-file-format.ts";
import { type FrameFile, WalFilePool, type WalFilePoolOptions } from "./local-file-pool.ts";

export interface SplitOptions extends Pick<WalFilePoolOptions, "directory" | "random" | "fail"> {
  readonly epoch: EpochFiles;
  /** Segments up to this number are uploaded, and not worth moving. */
  readonly above: number;
  /** The frames of a new file, unless a single one is larger. */
  readonly pieceBytes: number;
}

/** The WAL must have its tombstone, because whatever follows a file's last frame is dropped. */
export async function splitFiles(options: SplitOptions): Promise<void> {
  const { directory, epoch, above, pieceBytes } = options;
  const firstFileNumber = (await highestFileNumber(directory)) + 1;
  const pool = new WalFilePool({
    ...options,
    registration: epoch.registration,
    firstFileNumber,
    fileBytes: () => pieceBytes,
    sparesMax: 0,
  });
  const sources = epoch.files.filter(({ lastNumber }) => lastNumber > above);
  for (const source of sources) await truncateAfterFrames(directory, source);
  for (const source of sources) {
    while (source.lastNumber > above) {
      const piece = lastFrames(source, pieceBytes);
      if (piece.length === source.frames.size) break;
      await copyFrames(epoch, pool, source, piece);
      for (const { number } of piece) source.frames.delete(number);
      source.lastNumber = [...source.frames.keys()].reduce((highest, number) => Math.max(highest, number), 0);
      await truncateAfterFrames(directory, source);
    }
  }
}

async function highestFileNumber(directory: WalDirectory): Promise<number> {
  const names = (await directory.list()).map(parseWalFileName);
  return names.reduce((highest, name) => (name?.kind === "frames" ? Math.max(highest, name.fileNumber) : highest), 0);
}

function lastFrames({ frames }: FrameFile, bytesMax: number): FrameLocation[] {
  const taken: FrameLocation[] = [];
  let bytes = 0;
  for (const frame of [...frames.values()].reverse()) {
    bytes += frameBytes(frame.length);
    if (taken.length > 0 && bytes > bytesMax) break;
    taken.push(frame);
  }
  return taken.reverse();
}

async function copyFrames(epoch: EpochFiles, pool: WalFilePool, source: FrameFile, frames: readonly FrameLocation[]): Promise<void> {
  const target = await pool.make(frames.reduce((sum, { length }) => sum + frameBytes(length), WAL_PAGE_BYTES));
  epoch.files.push(target);
  const copies: FrameLocation[] = [];
  for (const { number, position, length } of frames) {
    const copy = { number, position: target.position + FRAME_HEADER_BYTES, length };
    target.position += frameBytes(length);
    target.lastNumber = Math.max(target.lastNumber, number);
    target.file.write([await source.file.read(position, length)], copy.position);
    copies.push(copy);
  }
  // The headers follow in a second sync. Otherwise a power cut could leave a torn frame that is read instead of its original.
  await target.file.sync();
  for (const { number, position, length } of copies) {
    const header = new Uint8Array(FRAME_HEADER_BYTES);
    encodeFrameHeader(header, epoch.registration, number, length, target.salt);
    target.file.write([header], position - FRAME_HEADER_BYTES);
  }
  await target.file.sync();
  for (const copy of copies) target.frames.set(copy.number, copy);
}

async function truncateAfterFrames(directory: WalDirectory, source: FrameFile): Promise<void> {
  const last = [...source.frames.values()].at(-1);
  const end = last === undefined ? WAL_PAGE_BYTES : last.position - FRAME_HEADER_BYTES + frameBytes(last.length);
  if (end >= source.position) return;
  await directory.truncate(source.file.name, end);
  source.position = end;
}
