/**
 * The files of one registration in a local WAL directory: its frame files and tombstones. Reading changes no file, but
 * syncs each one first. The data read thus survives a later power cut, even if its writer died before syncing.
 */

import { type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import type { WalDirectory } from "../../../io/storage/file/wal-directory.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import {
  FRAME_HEADER_BYTES,
  type FrameLocation,
  formatWalFileName,
  parseWalFileName,
  scanWalFile,
  WAL_PAGE_BYTES,
} from "./local-file-format.ts";
import { closeQuietly, type FrameFile } from "./local-file-pool.ts";

/** WAL files of one registration that startup scans concurrently, each with a 1 MiB buffer. */
const WAL_FILES_READ_MAX = 4;

export interface EpochFiles {
  readonly registration: RegistrationName;
  files: FrameFile[];
  /** Segment numbers of the tombstones. Their files are opened on demand. */
  readonly tombstones: Set<number>;
}

/** Reads every file of the registration to its end. Throws `corrupt`, `incompatible`, `storage_failed`. */
export async function readEpochFiles(directory: WalDirectory, registration: RegistrationName): Promise<EpochFiles> {
  const epoch: EpochFiles = { registration, files: [], tombstones: new Set() };
  const frameFiles: string[] = [];
  for (const text of await directory.list()) {
    const name = parseWalFileName(text);
    if (name === null || !sameRegistration(name.registration, registration)) continue;
    if (name.kind === "tombstone") epoch.tombstones.add(name.number);
    else frameFiles.push(text);
  }
  try {
    await mapConcurrently(frameFiles, WAL_FILES_READ_MAX, async (text) => {
      epoch.files.push(await readFrameFile(directory, text, registration));
    });
  } catch (error) {
    for (const { file } of epoch.files) await closeQuietly(file);
    throw error;
  }
  return epoch;
}

/**
 * Rewrites and syncs every frame, header page and tombstone. After a failed sync in an earlier process, the page cache can
 * hold pages that are marked clean but are not on disk; only writing them again makes the next sync store them. A power
 * cut meanwhile tears nothing, because each sector is overwritten with the same bytes.
 *
 * Throws `storage_failed` or `storage_full`, after which durability is unknown.
 */
export async function persistEpochFiles(directory: WalDirectory, epoch: EpochFiles): Promise<void> {
  const page = { position: 0, length: WAL_PAGE_BYTES };
  for (const { file, frames } of epoch.files) {
    const ranges = [...frames.values()].map(({ position, length }) => ({
      position: position - FRAME_HEADER_BYTES,
      length: FRAME_HEADER_BYTES + length,
    }));
    await rewrite(directory, file.name, [page, ...ranges]);
  }
  for (const number of epoch.tombstones) {
    await rewrite(directory, formatWalFileName({ kind: "tombstone", registration: epoch.registration, number }), [page]);
  }
}

/** Opens the file again for each attempt: a handle whose sync failed cannot be written to, but a new one may succeed. */
async function rewrite(
  directory: WalDirectory,
  name: string,
  ranges: readonly { readonly position: number; readonly length: number }[],
): Promise<void> {
  const file = await directory.open(name);
  try {
    for (const { position, length } of ranges) file.write([await file.read(position, length)], position);
    await file.sync();
  } finally {
    await closeQuietly(file);
  }
}

/** Returns all segment numbers in ascending order, including tombstones. */
export function numbersOf(epoch: EpochFiles): readonly number[] {
  const numbers = new Set(epoch.tombstones);
  for (const { frames } of epoch.files) for (const number of frames.keys()) numbers.add(number);
  return [...numbers].sort((left, right) => left - right);
}

export function holdsNumber(epoch: EpochFiles, number: number): boolean {
  return epoch.tombstones.has(number) || epoch.files.some(({ frames }) => frames.has(number));
}

async function readFrameFile(directory: WalDirectory, name: string, registration: RegistrationName): Promise<FrameFile> {
  const file = await directory.open(name);
  try {
    await file.sync();
    const frames = new Map<number, FrameLocation>();
    let lastNumber = 0;
    for (const frame of await scanWalFile(file, `${directory.path}/${name}`, registration)) {
      frames.set(frame.number, frame);
      lastNumber = Math.max(lastNumber, frame.number);
    }
    // Another incarnation's file is never appended to.
    return { file, salt: 0n, position: file.sizeBytes, frames, lastNumber };
  } catch (error) {
    await closeQuietly(file);
    throw error;
  }
}
