/**
 * Copies a running node's state using only its files. The copy is what a power failure at a single instant would have left, so
 * starting a node on it is an ordinary crash recovery.
 *
 * That instant is when the metadata is copied. Everything acknowledged before it is in the backup.
 *
 * 1. Copy the metadata in one database read, then load and verify it. It lists the rest of the backup.
 * 2. Copy every live data object. Objects are immutable, so it does not matter when they are copied.
 * 3. Copy the consecutive WAL segments after the committed position.
 * 4. Read the commands added since step 1. If they commit a segment that step 3 did not find, the node may have trimmed it, so
 *    start over; objects are not copied twice. If that segment exists now, it was written after step 3 and the copy is complete.
 * 5. Copy the payloads (`payload-copy.ts`). If there are any, this takes at least two rounds.
 *
 * The backup also starts over if an object was deleted before step 2 reached it; the next metadata copy no longer lists it. Each
 * round copies only new objects, so rounds get shorter and no GC hold is needed.
 *
 * The metadata and objects alone are not enough: a trim, fork or create may refer to records that are only in the WAL.
 *
 * Invariants:
 * - The backup sends no request to the node, takes none of its locks and changes none of its files.
 * - The metadata file gets its final name last, after everything else is on disk, so an interrupted backup is not a data directory.
 */

import fs from "node:fs/promises";
import { join } from "node:path";
import { inspectWal } from "../../../engine/recovery/wal-takeover.ts";
import { isTombstone } from "../../../engine/wal/segment-format.ts";
import { LocalDiskWal } from "../../../engine/wal/stores/local.ts";
import { ReadOnlySqliteSource } from "../../../io/sql/sqlite/read-only-source.ts";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import { durableMkdir, syncDirectory } from "../../../io/storage/file/durable-mkdir.ts";
import { withFileErrors } from "../../../io/storage/file/errors.ts";
import { FileObjectStore } from "../../../io/storage/file/file-object-store.ts";
import { FsWalDirectory } from "../../../io/storage/file/fs-wal-directory.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import { assert } from "../../../lib/assert.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { type RegistrationName, sameRegistration } from "../../../lib/identity/registration.ts";
import type { Random } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { scopeExists } from "../../../metadata/apply/payload.ts";
import { decodeBatch } from "../../../metadata/commands/command-format.ts";
import { MetadataLog } from "../../../metadata/metadata-log.ts";
import { type ObjectEntry, objectKey, type RegistrationEntry } from "../../../metadata/state/entries.ts";
import { hasUploaded, missingWal } from "../../backends/consistency-check.ts";
import type { StateLocations } from "../../config/settings.ts";
import { type BackupSources, findSources, prepareTarget } from "./paths.ts";
import { type CopiedScopes, PayloadCopy } from "./payload-copy.ts";
import { lateSyncDirectory, WalSource } from "./wal-copy.ts";

export interface BackupOptions {
  /** Where the node keeps its state. */
  readonly locations: StateLocations;
  /** The absolute path of a missing or empty directory, which becomes a data directory. */
  readonly target: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** Called before each unit of work. */
  readonly onProgress: (progress: BackupProgress) => void;
}

export interface BackupProgress {
  readonly step: "metadata" | "objects" | "wal" | "payloads";
  /** Completed and total units of the step: objects, or the segments of one WAL. Both are 0 for the metadata, and the total is 0 for payloads. */
  readonly done: number;
  readonly total: number;
}

export interface BackupReport {
  /** The node id needed to recover the copied WAL. It is 1 if there is nothing to recover, in which case any id works. */
  readonly nodeId: number;
  /** The command log index of the copy, and the state hash at that index (16 hex digits). */
  readonly appliedIndex: number;
  readonly stateHash: string;
  readonly streams: number;
  readonly objects: number;
  readonly objectBytes: number;
  readonly segments: number;
  readonly segmentBytes: number;
  readonly payloads: number;
  readonly payloadBytes: number;
}

/** A summary of the copied metadata. */
interface CopiedMetadata extends CopiedScopes {
  readonly nodeId: number;
  readonly stateHash: string;
  readonly streams: number;
  readonly objects: readonly ObjectEntry[];
  /** Registrations whose WALs may not be fully uploaded. */
  readonly unended: readonly RegistrationEntry[];
}

interface WalStats {
  readonly segments: number;
  readonly segmentBytes: number;
}

const METADATA_NAME = "meta.db";
const UNFINISHED_NAME = "meta.db.unfinished";
/** How many concurrent uploads a backup tolerates. By default a node uploads every minute or every 48 MiB. */
const ROUNDS_MAX = 20;
const FAILED_OPENS_MAX = 3;

/**
 * Copies the state into `target`. Throws `settings` (with `isStartup`) for an unusable path, `corrupt` if something that the
 * metadata references is missing or corrupt, and `unavailable` if the node uploads faster than its WAL can be copied. File system
 * and SQLite errors are rethrown. A failed backup is not cleaned up.
 */
export async function backUp(options: BackupOptions): Promise<BackupReport> {
  const sources = await findSources(options.locations);
  await prepareTarget(options.target);
  return new Backup(options, sources).run();
}

class Backup {
  readonly #options: BackupOptions;
  readonly #sources: BackupSources;
  readonly #unfinishedPath: string;
  /** The size of each copied object, by object id. */
  readonly #copiedObjects = new Map<number, number>();
  /** Objects that were missing in an earlier round; they may have been replaced meanwhile. */
  readonly #missingObjects = new Set<number>();
  #failedOpens = 0;

  constructor(options: BackupOptions, sources: BackupSources) {
    this.#options = options;
    this.#sources = sources;
    this.#unfinishedPath = join(options.target, UNFINISHED_NAME);
  }

  async run(): Promise<BackupReport> {
    const { clock, random, target, onProgress } = this.#options;
    const metadata = new ReadOnlySqliteSource(this.#sources.metadataPath);
    const from = await FileObjectStore.open({ path: this.#sources.objectsDirectory, clock, random });
    const to = await FileObjectStore.open({ path: join(target, "objects"), clock, random });
    const { clusterId } = this.#sources;
    const payloads = new PayloadCopy({
      clusterId,
      metadata,
      from,
      to,
      onProgress: (done) => onProgress({ step: "payloads", done, total: 0 }),
    });
    try {
      for (let round = 1; round <= ROUNDS_MAX; round++) {
        const report = await this.#tryOnce(metadata, from, to, payloads);
        if (report !== null) return report;
      }
    } finally {
      metadata.close();
      await from.close();
      await to.close();
    }
    throw new PicoError(
      "unavailable",
      `the node uploaded its WAL or deleted objects during each of ${ROUNDS_MAX} backup attempts; remove ${target} and retry under lower write load, or run pico admin gc hold first`,
      { retryAfterSeconds: 60 },
    );
  }

  /** Returns null if the node changed its files in a way that requires another round. */
  async #tryOnce(metadata: ReadOnlySqliteSource, from: ObjectStore, to: ObjectStore, payloads: PayloadCopy): Promise<BackupReport | null> {
    const copied = await this.#copyMetadata(metadata);
    if (!(await this.#copyObjects(copied, from, to))) return null;
    const wal = await this.#copyWals(metadata, copied);
    if (wal === null || !(await payloads.pass(copied))) return null;
    await this.#finish();
    const { nodeId, appliedIndex, stateHash, streams, objects } = copied;
    const objectBytes = objects.reduce((sum, { objectId }) => sum + (this.#copiedObjects.get(objectId) ?? 0), 0);
    return { nodeId, appliedIndex, stateHash, streams, objects: objects.length, objectBytes, ...wal, ...payloads.stats };
  }

  async #copyMetadata(metadata: ReadOnlySqliteSource): Promise<CopiedMetadata> {
    const { clock, random, log, onProgress } = this.#options;
    onProgress({ step: "metadata", done: 0, total: 0 });
    const path = this.#unfinishedPath;
    await withFileErrors("remove", path, () => fs.rm(path, { force: true }));
    metadata.copyTo(path);
    const store = new SqliteStore({ path, clock });
    try {
      const copy = await MetadataLog.open({
        store,
        clock,
        random,
        logger: log,
        onFatal: (error) => log.error("failed to load the copied metadata", { error }),
      });
      const { index, rowSum } = copy.stateHash();
      const objects = [...copy.view.objects()].filter(({ state }) => state === "live");
      const unended = [...copy.view.registrations()].filter(({ state }) => state !== "ended");
      await copy.stop();
      return {
        nodeId: onlyNodeOf(unended),
        appliedIndex: index,
        stateHash: rowSum.toString(16).padStart(16, "0"),
        streams: copy.view.streamCount,
        objects,
        unended,
        hasPayloads: [...copy.view.payloadScopes()].length > 0,
        hasScope: (scopeId) => scopeExists(copy.view, scopeId),
      };
    } finally {
      await store.close();
    }
  }

  /** Returns false if an object is missing for the first time, and throws if it is missing again. */
  async #copyObjects({ objects }: CopiedMetadata, from: ObjectStore, to: ObjectStore): Promise<boolean> {
    const { onProgress } = this.#options;
    const missing: ObjectEntry[] = [];
    for (const [done, entry] of objects.entries()) {
      onProgress({ step: "objects", done, total: objects.length });
      if (this.#copiedObjects.has(entry.objectId)) continue;
      const key = objectKey(this.#sources.clusterId, entry);
      const bytes = await from.read(key);
      if (bytes === null) {
        if (this.#missingObjects.has(entry.objectId)) throw missingObject(key, from);
        missing.push(entry);
        continue;
      }
      assertSize(key, from, bytes.length, entry.summary?.sizeBytes ?? null);
      await to.create(key, bytes);
      this.#copiedObjects.set(entry.objectId, bytes.length);
    }
    for (const { objectId } of missing) this.#missingObjects.add(objectId);
    return missing.length === 0;
  }

  /** Returns null if the files changed while they were being read. */
  async #copyWals(metadata: ReadOnlySqliteSource, copied: CopiedMetadata): Promise<WalStats | null> {
    const total = { segments: 0, segmentBytes: 0 };
    const path = join(this.#options.target, "wal");
    await withFileErrors("remove", path, () => fs.rm(path, { recursive: true, force: true }));
    await withFileErrors("create", path, () => durableMkdir(path));
    for (const entry of copied.unended) {
      const stats = await this.#copyWal(metadata, copied, entry, path);
      if (stats === null) return null;
      total.segments += stats.segments;
      total.segmentBytes += stats.segmentBytes;
    }
    return total;
  }

  async #copyWal(metadata: ReadOnlySqliteSource, copied: CopiedMetadata, entry: RegistrationEntry, path: string): Promise<WalStats | null> {
    const { name, fencedNumber, committedNumber } = entry;
    const { random, clock, onProgress } = this.#options;
    const position = fencedNumber ?? committedNumber;
    const from = await this.#unlessTrimmed(() => WalSource.open(this.#sources.walDirectory, name, position, random));
    if (from === null) return null;
    const to = await LocalDiskWal.open({ directory: lateSyncDirectory(new FsWalDirectory(path)), random });
    let segmentBytes = 0;
    let number = position + 1;
    try {
      // Create the WAL even if it has no segments: a node treats a WAL without files as lost.
      await to.begin(name);
      for (let bytes = await from.read(number); bytes !== null; bytes = await from.read(number)) {
        onProgress({ step: "wal", done: number - position - 1, total: from.count });
        await to.create(name, number, bytes);
        // A tombstone written by a recovery ends the WAL. It is not a segment, and anything after it is ignored.
        if (isTombstone(bytes)) break;
        segmentBytes += bytes.length;
        number += 1;
      }
      const corruption = await from.corruptionAt(number);
      const mayBeTrimmed = () => {
        const trimmable = committedSince(metadata, copied.appliedIndex, name);
        return trimmable === null || trimmable >= number;
      };
      if (corruption !== null || mayBeTrimmed()) {
        const isWrittenSince = await this.#unlessTrimmed(() => from.isWrittenSince(number));
        // A trimmed or reused file also looks like corruption. That may have happened during the check, so test for a trim again.
        if (isWrittenSince === null || (!isWrittenSince && mayBeTrimmed())) return null;
        if (!isWrittenSince) throw corruption;
      }
      if (hasUploaded(entry) && !(await from.isPresent())) {
        // The registration may have ended since the metadata was copied. The next round will show that.
        this.#failedOpens += 1;
        if (this.#failedOpens >= FAILED_OPENS_MAX) throw missingWal(entry, from.description);
        return null;
      }
      const { lastNumber, isFenced } = await inspectWal({ store: to, clock, random, registration: name, position });
      // A tombstone may end the WAL earlier: before segments that could not be read when it was written.
      assert(isFenced ? lastNumber < number : lastNumber === number - 1, "a copied WAL reads back to its last segment");
    } finally {
      await from.close();
      await to.close();
    }
    return { segments: number - position - 1, segmentBytes };
  }

  /** Returns null if a file was trimmed between listing and reading. Throws if the failure repeats, as for an unreadable directory. */
  async #unlessTrimmed<T>(read: () => Promise<T>): Promise<T | null> {
    try {
      return await read();
    } catch (error) {
      this.#failedOpens += 1;
      if (!isPicoError(error, "storage_failed") || this.#failedOpens >= FAILED_OPENS_MAX) throw error;
      return null;
    }
  }

  async #finish(): Promise<void> {
    const { target } = this.#options;
    await withFileErrors("sync", target, async () => {
      await syncDirectory(join(target, "wal"));
      await syncDirectory(target);
      await fs.rename(this.#unfinishedPath, join(target, METADATA_NAME));
      await syncDirectory(target);
    });
  }
}

/**
 * Returns the highest segment of a WAL that was committed, or proposed for commit, since the metadata was copied. Higher segments
 * cannot have been trimmed. Returns 0 if there was no commit, and null if the log has been truncated past that point.
 */
function committedSince(metadata: ReadOnlySqliteSource, index: number, wal: RegistrationName): number | null {
  let highest = 0;
  const rows = metadata.readLogAbove(index);
  for (const row of rows ?? []) {
    for (const command of decodeBatch(row.payload, `command log row ${row.index}`).commands) {
      if (command.type === "commit" && sameRegistration(command.wal, wal)) highest = Math.max(highest, command.to);
      if (command.type === "end" && sameRegistration(command.victim, wal)) highest = Math.max(highest, command.lastNumber);
    }
  }
  return rows === null ? null : highest;
}

/** Throws if several nodes have unended registrations, because each node's WAL is on its own host. */
function onlyNodeOf(unended: readonly RegistrationEntry[]): number {
  const ids = [...new Set(unended.map(({ name }) => name.nodeId))];
  if (ids.length <= 1) return ids[0] ?? 1;
  throw new PicoError("settings", `nodes ${ids.join(", ")} share this state and each has its own WAL; stop all but one of them first`, {
    isStartup: true,
  });
}

function assertSize(key: string, store: ObjectStore, found: number, expected: number | null): void {
  if (found === expected) return;
  throw new PicoError(
    "corrupt",
    `the data object ${key} in ${store.description} has ${found} bytes instead of ${expected}; nothing was backed up`,
    {
      where: key,
    },
  );
}

function missingObject(key: string, store: ObjectStore): PicoError {
  return new PicoError(
    "corrupt",
    `the metadata references the data object ${key}, which is not in ${store.description}; check --storage and --cluster-id`,
    { where: key },
  );
}
