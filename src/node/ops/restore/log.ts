/**
 * Rebuilds the command log from the mirror. The newest complete snapshot and the rows after it are imported into a new database,
 * then loaded and applied by the regular metadata log. If a snapshot is corrupt, the previous one is used.
 */

import { formatRegistration } from "../../../domain/identity/registration.ts";
import type { LogRow, SqlStore } from "../../../io/sql/sql-store.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Command } from "../../../metadata/commands/command.ts";
import { decodeBatch } from "../../../metadata/commands/command-format.ts";
import { MetadataLog } from "../../../metadata/metadata-log.ts";
import { type CorruptChunk, findMirror, type MirrorContents, readMirroredLog } from "../../../metadata/mirror/mirror-reader.ts";
import { mirrorPrefix } from "../../../metadata/mirror/object-format.ts";
import { mirroredRows, readSnapshotManifest } from "../../../metadata/mirror/snapshot-reader.ts";
import type { Obstacle } from "../../consistency/obstacles.ts";
import type { RestoreOptions } from "./options.ts";

export class RestoredLog {
  readonly #options: RestoreOptions;
  /** The index of the snapshot that was used, or 0 if the whole log was replayed without one. */
  readonly snapshotIndex: number;
  readonly sql: SqlStore;
  readonly #createdIds = new Set<number>();
  readonly #obstacles: Obstacle[] = [];
  /** Keys of the chunks that were listed. */
  readonly #chunkKeys: ReadonlySet<string>;
  #metadata: MetadataLog | null = null;

  private constructor(options: RestoreOptions, contents: MirrorContents, snapshotIndex: number, sql: SqlStore) {
    this.#options = options;
    this.#chunkKeys = new Set(contents.chunks.map(({ key }) => key));
    this.snapshotIndex = snapshotIndex;
    this.sql = sql;
  }

  /**
   * Appends skipped snapshots to `problems`. Throws `settings` (with `isStartup`) if the store has no mirror, and `corrupt` if the
   * mirror is unusable. Closes the database on failure.
   */
  static async load(options: RestoreOptions, problems: string[]): Promise<RestoredLog> {
    const { store, clusterId } = options;
    const contents = await findMirror(store, clusterId);
    if (contents.chunks.length === 0 && contents.snapshots.length === 0) {
      throw new PicoError(
        "settings",
        `${store.description} has no command log mirror under ${mirrorPrefix(clusterId)}; check --storage and --cluster-id`,
        { isStartup: true },
      );
    }
    for (const index of [...contents.snapshots, 0]) {
      try {
        return await RestoredLog.#loadFrom(options, contents, index);
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
        problems.push(`${index === 0 ? "the log from its start" : `the snapshot at ${index}`} could not be used: ${error.message}`);
      }
    }
    throw new PicoError("corrupt", `not restored: the mirror in ${store.description} is corrupt: ${problems.join("; ")}`, {
      where: mirrorPrefix(clusterId),
    });
  }

  static async #loadFrom(options: RestoreOptions, contents: MirrorContents, snapshotIndex: number): Promise<RestoredLog> {
    const loading = new RestoredLog(options, contents, snapshotIndex, await options.openDatabase());
    try {
      await loading.#read(contents);
      return loading;
    } catch (error) {
      await loading.close();
      throw error;
    }
  }

  get metadata(): MetadataLog {
    if (this.#metadata === null) throw new PicoError("internal", "a restored log is used before it is loaded");
    return this.#metadata;
  }

  /** The ids of the streams that the restored snapshot and rows create. The ids of a block are assigned in order. */
  get createdIds(): ReadonlySet<number> {
    return this.#createdIds;
  }

  /** The parts of the mirror that cannot be read. */
  get obstacles(): readonly Obstacle[] {
    return this.#obstacles;
  }

  /** Returns true if another process has written to the mirror since it was listed. */
  async hasMirrorAdvanced(): Promise<boolean> {
    const { store, clusterId } = this.#options;
    const { chunks } = await findMirror(store, clusterId);
    return chunks.some(({ key }) => !this.#chunkKeys.has(key));
  }

  async close(): Promise<void> {
    await this.#metadata?.stop();
    await this.sql.close();
  }

  /** Throws `corrupt` if the snapshot or the log is corrupt, or if they do not match. */
  async #read(contents: MirrorContents): Promise<void> {
    const { store, clusterId, clock, random, log, onProgress } = this.#options;
    const { sql, snapshotIndex } = this;
    let identity = snapshotIndex === 0 ? null : await this.#importSnapshot();
    let rows = 0;
    const renumber = repeatRenumberer();
    const from = Math.max(1, snapshotIndex);
    const end = await readMirroredLog(store, clusterId, contents.chunks, from, async (logRows, clusterIdentity) => {
      if (identity === null) await sql.open(clusterIdentity);
      identity ??= clusterIdentity;
      if (identity !== clusterIdentity) throw new PicoError("corrupt", `two databases were mirrored below ${mirrorPrefix(clusterId)}`, {});
      await sql.importPart({ snapshotRows: [], snapshotHead: null, logRows: logRows.map(renumber) });
      this.#recordCreatedIds(logRows);
      rows += logRows.length;
      onProgress({ step: "log", done: rows });
    });
    if (end.resumesAt !== null) {
      throw new PicoError(
        "corrupt",
        `the mirrored log has a gap: it stops at ${end.lastIndex} and resumes at ${end.resumesAt} (${reasonsOf(end.corruptChunks) || "the objects in between are missing"})`,
        { where: mirrorPrefix(clusterId) },
      );
    }
    if (end.lastIndex < from) throw new PicoError("corrupt", `the log has no row ${from}: ${reasonsOf(end.corruptChunks)}`, {});
    this.#metadata = await MetadataLog.open({
      store: sql,
      clock,
      random,
      logger: log,
      onFatal: (error) => log.error("the restore failed", { error }),
    });
    for (const { streamId } of this.#metadata.view.streams()) this.#createdIds.add(streamId);
    // Only rows that no other chunk holds are lost: a node that reads back a corrupt chunk writes its rows again.
    const lostTail = end.corruptChunks.filter(({ first }) => first > end.lastIndex);
    if (lostTail.length === 0) return;
    this.#obstacles.push({
      kind: "lost_commands",
      message: `the last commands of the log cannot be read (${reasonsOf(lostTail)})`,
      remedy: "recover those objects if you can",
      consequence: "the streams that they created are lost",
    });
  }

  #recordCreatedIds(rows: readonly LogRow[]): void {
    for (const row of rows) {
      for (const command of decodeBatch(row.payload, `log row ${row.index}`).commands) {
        for (const { streamId } of streamsCreatedBy(command)) this.#createdIds.add(streamId);
      }
    }
  }

  /** Returns the cluster identity. */
  async #importSnapshot(): Promise<string> {
    const { store, clusterId, onProgress } = this.#options;
    const { sql, snapshotIndex: index } = this;
    const manifest = await readSnapshotManifest(store, clusterId, index);
    if (manifest === null) throw new PicoError("corrupt", `the manifest of the snapshot at ${index} is missing`, {});
    await sql.open(manifest.clusterIdentity);
    let rows = 0;
    for await (const snapshotRows of mirroredRows(store, clusterId, manifest)) {
      await sql.importPart({ snapshotRows, snapshotHead: null, logRows: [] });
      rows += snapshotRows.length;
      onProgress({ step: "snapshot", done: rows });
    }
    await sql.importPart({ snapshotRows: [], snapshotHead: manifest.head, logRows: [] });
    return manifest.clusterIdentity;
  }
}

/**
 * A delayed retry of a batch enters the log again if its first row has been truncated. The mirror then has both rows, but a database
 * accepts each batch only once. So the repeat gets a number that is out of sequence, with which it changes nothing, as before.
 */
export function repeatRenumberer(): (row: LogRow) => LogRow {
  const lastBatches = new Map<string, number>();
  let unusedBatch = 2 ** 31 - 1;
  return (row) => {
    const proposer = formatRegistration(row.proposer);
    // Batch 0 registers, and can succeed after it was rejected once.
    if (row.batch === 0) return row;
    if (row.batch <= (lastBatches.get(proposer) ?? 0)) return { ...row, batch: unusedBatch-- };
    lastBatches.set(proposer, row.batch);
    return row;
  };
}

function reasonsOf(chunks: readonly CorruptChunk[]): string {
  return chunks.map(({ reason }) => reason).join("; ");
}

function streamsCreatedBy(command: Command): readonly { readonly streamId: number }[] {
  if (command.type === "create_stream") return [command];
  if (command.type === "create_topic" || command.type === "create_topic_with_options") return command.segments;
  if (command.type === "grow_topic") return command.added;
  return command.type === "reshape" ? command.children : [];
}
