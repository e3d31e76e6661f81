/** Reads, writes and deletes the files of one table. */

import { deleteAll, type ReplacingStore } from "../../../io/storage/object-store.ts";
import { decodeUtf8, utf8Encoder } from "../../../lib/bytes.ts";
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { loadParquet } from "../formats/load-encoder.ts";
import type { RangeReader } from "../formats/parquet-input.ts";
import { type DataFile, decodeManifest, encodeMetrics, type ManifestEntry } from "./manifest.ts";
import { decodeManifestList, type ManifestFile } from "./manifest-list.ts";
import { decodeTableMetadata, type Snapshot, type TableVersion } from "./table-metadata.ts";
import { dayOfDataFile, keyOfUrl, metadataKey, versionHintKey } from "./table-paths.ts";
import { VERSIONS_KEPT } from "./upkeep.ts";

export type TableStore = Pick<ReplacingStore, "description" | "create" | "createStreamed" | "replace" | "read" | "size" | "delete">;

/** Covers the footer of most files. */
const TAIL_BYTES = 64 * KIB;
/** A Parquet file ends with the length of its footer and four more bytes. */
const TRAILER_BYTES = 8;
const REBUILD_REMEDY = "move the table's directory away, and turn files off and on again to rebuild it from the retained records";
const COPY_REMEDY = "copy it from the previous files root, or turn files off and on again to rebuild the table from the retained records";

export class TableDirectory {
  readonly location: string;

  constructor(
    readonly store: TableStore,
    readonly key: string,
  ) {
    this.location = this.urlOf(key);
  }

  urlOf(key: string): string {
    return `${this.store.description}/${key}`;
  }

  /** Returns the URL that a file has in this directory, wherever the table was when the metadata named it. */
  localUrl(url: string): string {
    return this.urlOf(keyOfUrl(this.key, url));
  }

  isForeign(url: string): boolean {
    return this.localUrl(url) !== url;
  }

  /** Throws `conflict` if the file is missing, as the other methods that read do. */
  async read(url: string, range?: { readonly start: number; readonly end: number }): Promise<Uint8Array> {
    const bytes = await this.store.read(keyOfUrl(this.key, url), range);
    if (bytes === null) throw missing(this.localUrl(url));
    return bytes;
  }

  /** A file of up to `wholeBytesMax` is read now, in one request. */
  async openDataFile({ url, sizeBytes }: Pick<DataFile, "url" | "sizeBytes">, wholeBytesMax: number): Promise<RangeReader> {
    if (sizeBytes > wholeBytesMax) return { sizeBytes, read: (start, end) => this.read(url, { start, end }) };
    const whole = await this.read(url);
    return { sizeBytes: whole.length, read: async (start, end) => whole.subarray(start, end) };
  }

  metadataUrl(version: number): string {
    return this.urlOf(metadataKey(this.key, version));
  }

  async readVersion(version: number): Promise<TableVersion> {
    return decodeTableMetadata(await this.readMetadataFile(version), this.metadataUrl(version));
  }

  async readMetadataFile(version: number): Promise<Uint8Array> {
    const bytes = await this.store.read(metadataKey(this.key, version));
    if (bytes !== null) return bytes;
    const hasHint = (await this.store.size(versionHintKey(this.key))) !== null;
    throw hasHint ? missing(this.metadataUrl(version)) : missing(this.location, COPY_REMEDY);
  }

  async hasVersion(version: number): Promise<boolean> {
    return (await this.store.size(metadataKey(this.key, version))) !== null;
  }

  async readManifests(snapshot: Snapshot | undefined): Promise<ManifestFile[]> {
    return snapshot === undefined ? [] : decodeManifestList(await this.read(snapshot["manifest-list"]), snapshot["manifest-list"]);
  }

  async readEntries({ url }: ManifestFile): Promise<ManifestEntry[]> {
    return decodeManifest(await this.read(url), url);
  }

  /** Takes the statistics from the file itself, because any of several attempts may have written it. */
  async describeDataFile(key: string): Promise<DataFile> {
    const url = this.urlOf(key);
    const sizeBytes = await this.store.size(key);
    if (sizeBytes === null) throw missing(url);
    const readTail = (length: number) => this.read(url, { start: Math.max(0, sizeBytes - length), end: sizeBytes });
    let tail = await readTail(TAIL_BYTES);
    const footerBytes = tail.length < TRAILER_BYTES ? 0 : Buffer.from(tail.subarray(-TRAILER_BYTES)).readUInt32LE() + TRAILER_BYTES;
    if (footerBytes > tail.length && footerBytes <= sizeBytes) tail = await readTail(footerBytes);
    const { readStatistics } = await loadParquet();
    try {
      const statistics = readStatistics(tail);
      return { url, day: dayOfDataFile(key), recordCount: statistics.recordCount, sizeBytes, metrics: encodeMetrics(statistics) };
    } catch (error) {
      throw asDamage(url, error);
    }
  }

  /** Returns 0 if the hint is missing or damaged. */
  async readHint(): Promise<number> {
    const hint = await this.store.read(versionHintKey(this.key));
    return Number(/^\d{1,9}$/.exec(decodeUtf8(hint ?? new Uint8Array()) ?? "")?.[0] ?? 0);
  }

  /** A node that is behind may overwrite a later hint, so each writer then looks for a later version. */
  async writeHint(version: number): Promise<void> {
    for (let latest = version; ; latest++) {
      await this.store.replace(versionHintKey(this.key), utf8Encoder.encode(String(latest)));
      if (!(await this.hasVersion(latest + 1))) return;
    }
  }

  /**
   * Deletes the files that the previous version needed and this one does not. It can be repeated after a failure, because it deletes
   * each file before the one that names it.
   */
  async deleteExpired(version: number, current: TableVersion, previous: TableVersion, snapshotsMax: number): Promise<void> {
    const [oldest] = current.snapshots;
    const expired: Snapshot[] = [];
    for (const snapshot of previous.snapshots) {
      const isExpired = snapshot["sequence-number"] < (oldest?.["sequence-number"] ?? 0);
      // An earlier attempt may have deleted the first ones, and a restored table may lack any of them.
      if (isExpired && (await this.#exists(snapshot["manifest-list"]))) expired.push(snapshot);
    }
    for (const [at, snapshot] of expired.entries()) {
      const next = expired[at + 1] ?? oldest;
      const nextManifests = await this.readManifests(next);
      const kept = new Set(nextManifests.map(({ url }) => url));
      const dropped = (await this.readManifests(snapshot)).filter(({ url }) => !kept.has(url));
      if (next?.["parent-snapshot-id"] !== snapshot["snapshot-id"]) await this.#deleteLeftFiles(dropped, nextManifests);
      for (const manifest of dropped) {
        if (manifest.deleted_files_count === 0 || !(await this.#exists(manifest.url))) continue;
        await this.delete((await this.readEntries(manifest)).flatMap(({ status, file }) => (status === "deleted" ? [file.url] : [])));
      }
      await this.delete(dropped.map(({ url }) => url));
      await this.delete([snapshot["manifest-list"]]);
    }
    // Earlier releases kept as many versions as snapshots, and those are deleted too.
    const oldVersions = new Set([version - Math.min(VERSIONS_KEPT, snapshotsMax), version - snapshotsMax]);
    await this.delete([...oldVersions].filter((old) => old > 0).map((old) => this.metadataUrl(old)));
  }

  /** If an erasure has expired the snapshots between two others, no entry says which files those have deleted. */
  async #deleteLeftFiles(dropped: readonly ManifestFile[], next: readonly ManifestFile[]): Promise<void> {
    const leftKeys = new Set<string>();
    for (const manifest of dropped) {
      if (!(await this.#exists(manifest.url))) continue;
      for (const { file } of await this.readEntries(manifest)) leftKeys.add(keyOfUrl(this.key, file.url));
    }
    if (leftKeys.size === 0) return;
    for (const manifest of next) {
      // A restored table may lack it, and then nothing shows which files are still needed.
      if (!(await this.#exists(manifest.url))) return;
      for (const { file } of await this.readEntries(manifest)) leftKeys.delete(keyOfUrl(this.key, file.url));
    }
    await deleteAll(this.store, [...leftKeys]);
  }

  async delete(urls: readonly string[]): Promise<void> {
    const keys = urls.map((url) => keyOfUrl(this.key, url));
    await deleteAll(this.store, keys);
  }

  async #exists(url: string): Promise<boolean> {
    return (await this.store.size(keyOfUrl(this.key, url))) !== null;
  }
}

/** For an error from reading a data file. One of the store stays as it is. */
export function asDamage(url: string, error: unknown): PicoError {
  return isPicoError(error) ? error : new PicoError("corrupt", `${url} is damaged: ${messageOf(error)}`, { where: url }, error);
}

function missing(url: string, remedy: string = REBUILD_REMEDY): PicoError {
  return new PicoError("conflict", `${url} is missing; put it back, or ${remedy}`);
}
