/** Reads a local WAL that its node may be writing, or that is on a read-only volume. */

import { type RegistrationName, sameRegistration } from "../../../../domain/identity/registration.ts";
import { decodeSegment, describeSegment } from "../../../../engine/wal/segment-format.ts";
import { LocalDiskWal } from "../../../../engine/wal/stores/local.ts";
import { FsWalDirectory } from "../../../../io/storage/file/fs-wal-directory.ts";
import { statPath } from "../../../../io/storage/file/path-info.ts";
import type { WalDirectory, WalFile } from "../../../../io/storage/file/wal-directory.ts";
import { isPicoError, PicoError } from "../../../../lib/errors.ts";
import type { Random } from "../../../../lib/random.ts";

/**
 * The segments of a WAL after a position. Files are read one at a time, so a concurrently written segment may be missing even
 * though a later one is present.
 */
export class WalSource {
  readonly #path: string;
  readonly #registration: RegistrationName;
  readonly #random: Random;
  readonly #wal: LocalDiskWal;
  readonly #numbers: ReadonlySet<number>;

  private constructor(path: string, registration: RegistrationName, random: Random, wal: LocalDiskWal, numbers: ReadonlySet<number>) {
    this.#path = path;
    this.#registration = registration;
    this.#random = random;
    this.#wal = wal;
    this.#numbers = numbers;
  }

  /** Takes no lock and writes nothing. Throws the errors of `WalStore`. */
  static async open(path: string, registration: RegistrationName, position: number, random: Random): Promise<WalSource> {
    const wal = await LocalDiskWal.open({ directory: readOnlyDirectory(new FsWalDirectory(path)), random });
    try {
      return new WalSource(path, registration, random, wal, new Set(await wal.list(registration, position)));
    } catch (error) {
      await wal.close();
      throw error;
    }
  }

  get description(): string {
    return this.#wal.description;
  }

  /** Returns true if the registration has any files, even ones without a segment. */
  async isPresent(): Promise<boolean> {
    const registrations = await this.#wal.registrations();
    return registrations.some((name) => sameRegistration(name, this.#registration));
  }

  /** Counts the listed segments after `number`. */
  countAfter(number: number): number {
    return [...this.#numbers].filter((later) => later > number).length;
  }

  /** Returns the segment, or null if it is missing or corrupt. */
  async read(number: number): Promise<Uint8Array | null> {
    const bytes = this.#numbers.has(number) ? await this.#wal.read(this.#registration, number) : null;
    return bytes !== null && this.#open(bytes, number) !== null ? bytes : null;
  }

  /**
   * Returns true if segment `number` exists now but did not when the files were listed. A trimmed segment never reappears and
   * segments are acknowledged in order, so nothing from `number` on was acknowledged before the listing. Throws the errors of
   * `open`.
   */
  async isWrittenSince(number: number): Promise<boolean> {
    if (this.#numbers.has(number)) return false;
    const again = await WalSource.open(this.#path, this.#registration, number - 1, this.#random);
    try {
      return (await again.read(number)) !== null;
    } finally {
      await again.close();
    }
  }

  /**
   * Returns an error if a later segment shows that the unreadable segment `number` was durable, or null if the WAL may end there.
   * The caller must still rule out that the segment was written after the listing.
   */
  async corruptionAt(number: number): Promise<PicoError | null> {
    const laterNumber = await this.#findConfirmingSegment(number);
    if (laterNumber === null) return null;
    const where = describeSegment(this.#registration, number);
    return new PicoError(
      "corrupt",
      `${where} in ${this.#wal.description} is missing or corrupt, but segment ${laterNumber} shows that it was durable`,
      {
        where,
        number,
      },
    );
  }

  close(): Promise<void> {
    return this.#wal.close();
  }

  async #findConfirmingSegment(number: number): Promise<number | null> {
    for (const later of this.#numbers) {
      if (later <= number) continue;
      const bytes = await this.#wal.read(this.#registration, later);
      const segment = bytes === null ? null : this.#open(bytes, later);
      if (segment !== null && Math.max(segment.trimPoint, segment.durableNumber) >= number) return later;
    }
    return null;
  }

  #open(bytes: Uint8Array, number: number): ReturnType<typeof decodeSegment> | null {
    try {
      return decodeSegment(bytes, this.#registration, number);
    } catch (error) {
      if (isPicoError(error, "corrupt")) return null;
      throw error;
    }
  }
}

/** A read-only view of a directory that another process may have locked. */
function readOnlyDirectory(directory: FsWalDirectory): WalDirectory {
  const rejectWrite = (): never => {
    throw new PicoError("storage_failed", `${directory.path} is opened read-only`, { path: directory.path });
  };
  const readOnlyFile = (file: WalFile): WalFile => ({
    name: file.name,
    sizeBytes: file.sizeBytes,
    write: rejectWrite,
    // Only the copy of what is read has to be durable.
    sync: async () => {},
    read: (position, length, buffer) => file.read(position, length, buffer),
    close: () => file.close(),
  });
  return {
    path: directory.path,
    lock: async () => {},
    unlock: async () => {},
    list: async () => ((await statPath(directory.path)) === null ? [] : directory.list()),
    open: async (name) => readOnlyFile(await directory.open(name, "r")),
    create: rejectWrite,
    truncate: rejectWrite,
    remove: rejectWrite,
    sync: rejectWrite,
  };
}
