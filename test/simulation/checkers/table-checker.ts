/**
 * Reads each committed version of a table as an engine would. It must have every row of the version before it, unchanged, and no row
 * twice. Every file of its snapshots must exist, and must not be deleted while the version is the current one.
 *
 * Rows may leave only in a snapshot that adds none, of a table that has had a retention, and never return. A dropped table must lose all its files.
 */
import type { CommandOf } from "../../../src/metadata/commands/outcome.ts";
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import { decodeManifest } from "../../../src/services/export/iceberg/manifest.ts";
import { decodeManifestList } from "../../../src/services/export/iceberg/manifest-list.ts";
import { decodeTableMetadata } from "../../../src/services/export/iceberg/table-metadata.ts";
import { tableDirectoryOfKey } from "../../../src/services/export/iceberg/table-paths.ts";
import type { SimFileRoot } from "../backends/sim-file-store.ts";
import type { FileRow } from "../model/file-rows.ts";
import type { World } from "../world/world.ts";

const URL_PREFIX = "sim://files/";

interface Version {
  /** By segment and offset. */
  readonly rows: ReadonlyMap<string, FileRow>;
  /** The positions of the rows that have expired. */
  readonly expired: ReadonlySet<string>;
  /** The keys of the files that its snapshots need. */
  readonly needed: ReadonlySet<string>;
}

export class TableChecker {
  /** By the key of a data file. */
  readonly #rows = new Map<string, readonly FileRow[]>();
  /** The current versions, by scope id. */
  readonly #versions = new Map<number, Version>();
  readonly #expiringScopeIds = new Set<number>();
  readonly #droppedDirectories = new Set<string>();

  constructor(
    private readonly world: World,
    private readonly root: SimFileRoot,
  ) {}

  noteFile(key: string, rows: readonly FileRow[]): void {
    this.#rows.set(key, rows);
  }

  has(scopeId: number, segmentId: number, offset: number): boolean {
    const version = this.#versions.get(scopeId);
    const position = `${segmentId}:${offset}`;
    return version !== undefined && (version.rows.has(position) || version.expired.has(position));
  }

  /** Includes the scopes that have been removed. */
  scopeIdsWithRows(): number[] {
    return [...this.#versions].flatMap(([scopeId, { rows }]) => (rows.size > 0 ? [scopeId] : []));
  }

  allowExpiry(scopeId: number): void {
    this.#expiringScopeIds.add(scopeId);
  }

  /** Returns false if the table was dropped already. */
  noteDrop(directory: string, scopeId: number | null): boolean {
    if (this.#droppedDirectories.has(directory)) return false;
    this.#droppedDirectories.add(directory);
    if (scopeId !== null) this.#versions.delete(scopeId);
    this.world.trace.count(scopeId === null ? "former table dropped" : "table dropped");
    return true;
  }

  findDroppedFile(): string | undefined {
    return this.root.files.keys().find((key) => this.#droppedDirectories.has(tableDirectoryOfKey(key)));
  }

  checkDelete(key: string): void {
    if (this.#droppedDirectories.has(tableDirectoryOfKey(key))) return;
    for (const { needed } of this.#versions.values())
      this.world.check(!needed.has(key), () => `${key} is deleted, but a snapshot names it`);
    if (key.endsWith(".parquet")) this.world.trace.count("table file deleted");
  }

  checkCommit({ scopeId, tableId, version }: CommandOf<"commit_table" | "commit_backfill">, name: string): void {
    const { world, root } = this;
    const needed = new Set<string>();
    const read = (url: string): Uint8Array => {
      const bytes = root.files.get(url.slice(URL_PREFIX.length));
      world.check(bytes !== undefined, () => `version ${version} of table ${tableId} needs ${url}, which does not exist`);
      needed.add(url.slice(URL_PREFIX.length));
      return bytes ?? new Uint8Array();
    };
    const isMetadata = (key: string) => key.endsWith(`-${tableId}/metadata/v${version}.metadata.json`);
    const key = root.files.keys().find((candidate) => isMetadata(candidate) && candidate.includes(`/${streamDirectory(name)}/`));
    let entries: ReturnType<typeof decodeManifest> = [];
    const { snapshots } = decodeTableMetadata(read(URL_PREFIX + key), "metadata");
    for (const snapshot of snapshots) {
      const manifests = decodeManifestList(read(snapshot["manifest-list"]), "manifest list");
      entries = manifests.flatMap(({ url }) => decodeManifest(read(url), url));
      for (const { file } of entries) read(file.url);
    }
    const rows = new Map<string, FileRow>();
    for (const { file } of entries.filter(({ status }) => status !== "deleted")) {
      const fileRows = this.#rows.get(file.url.slice(URL_PREFIX.length)) ?? [];
      world.check(fileRows.length === file.recordCount, () => `${file.url} has ${fileRows.length} rows, not ${file.recordCount}`);
      for (const row of fileRows) {
        const position = `${row.segmentId}:${row.offset}`;
        world.check(!rows.has(position), () => `${key} has the row ${position} twice`);
        rows.set(position, row);
      }
    }
    const previous = this.#versions.get(scopeId);
    const expired = new Set(previous?.expired);
    const last = snapshots.at(-1);
    // A snapshot that also changes a column is an `overwrite` without a parent, so that no reader skips it.
    const isRemovalWithNewColumns =
      last?.summary.operation === "overwrite" &&
      last["parent-snapshot-id"] === undefined &&
      entries.every(({ status, snapshotId }) => status !== "added" || snapshotId !== last["snapshot-id"]);
    const isExpiry = (last?.summary.operation === "delete" || isRemovalWithNewColumns) && this.#expiringScopeIds.has(scopeId);
    for (const position of expired) world.check(!rows.has(position), () => `${key} has the expired row ${position} again`);
    for (const [position, row] of previous?.rows ?? []) {
      if (isExpiry && !rows.has(position)) expired.add(position);
      else world.check(Bun.deepEquals(rows.get(position), row), () => `${key} has lost or changed the row ${position}`);
    }
    this.#versions.set(scopeId, { rows, expired, needed });
    world.trace.count("table commit");
    if (entries.some(({ status }) => status === "deleted")) world.trace.count(isExpiry ? "table rows expired" : "table files merged");
  }
}
