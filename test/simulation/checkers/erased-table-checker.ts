/** Reads the tables of erased streams as an engine would, which can ask for any snapshot that a metadata file still names. */
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import { decodeManifest } from "../../../src/services/export/iceberg/manifest.ts";
import { decodeManifestList } from "../../../src/services/export/iceberg/manifest-list.ts";
import { decodeTableMetadata } from "../../../src/services/export/iceberg/table-metadata.ts";
import type { SimFileRoot } from "../backends/sim-file-store.ts";
import { describeRecord, type ErasureModel, type MarkedRecord } from "../model/erasures/erasure-model.ts";
import type { FileRow } from "../model/file-rows.ts";
import { ERASED_FORK, ERASED_STREAM } from "../scenario/erasure-options.ts";
import type { World } from "../world/world.ts";
import type { ErasedReadChecker } from "./erased-read-checker.ts";

const URL_PREFIX = "sim://files/";

export class ErasedTableChecker {
  /** By the key of a data file. */
  readonly #rows = new Map<string, readonly FileRow[]>();

  constructor(
    private readonly world: World,
    private readonly root: SimFileRoot,
    private readonly model: ErasureModel,
    private readonly reads: ErasedReadChecker,
  ) {
    root.onCreate = (key, rows) => this.#rows.set(key, rows);
  }

  /** Checks that no snapshot has an unreadable record. A fork's table is left out, because the status lists it as unreached. */
  checkSnapshots(name: string): void {
    const isMetadata = (key: string): boolean => key.includes(`/${streamDirectory(name)}/`) && key.endsWith(".metadata.json");
    const metadataFiles = [...this.root.files].filter(([key]) => isMetadata(key));
    const snapshots = metadataFiles.flatMap(([key, bytes]) => decodeTableMetadata(bytes, key).snapshots);
    const listUrls = new Set(snapshots.map((snapshot) => snapshot["manifest-list"]));
    for (const url of new Set([...listUrls].flatMap((listUrl) => this.#dataUrlsOf(listUrl)))) this.#readFile(name, url);
    if (listUrls.size > 0) this.world.trace.count("snapshots of an erased table read");
  }

  /** Checks that the current snapshot has every record that no erasure may have removed, and none twice. */
  checkWhole(name: string, metadataJson: string | null): void {
    const { world, model, reads } = this;
    const current = metadataJson === null ? undefined : decodeTableMetadata(Buffer.from(metadataJson), name).snapshots.at(-1);
    const urls = current === undefined ? [] : this.#dataUrlsOf(current["manifest-list"]);
    const rows = new Set<MarkedRecord>();
    for (const record of urls.flatMap((url) => this.#readFile(name, url))) {
      world.check(!rows.has(record), () => `the table of ${name} has ${describeRecord(record)} twice`);
      rows.add(record);
    }
    for (const record of model.recordsOf(name)) {
      world.check(rows.has(record) || !reads.mustStay(record), () => `the table of ${name} lacks ${describeRecord(record)}`);
    }
  }

  /** Returns nothing from a file that has been deleted, as a query of its snapshot then fails. */
  #dataUrlsOf(listUrl: string): string[] {
    const list = this.root.files.get(keyOf(listUrl));
    return (list === undefined ? [] : decodeManifestList(list, listUrl)).flatMap(({ url }) => {
      const manifest = this.root.files.get(keyOf(url));
      const entries = manifest === undefined ? [] : decodeManifest(manifest, url);
      return entries.filter(({ status }) => status !== "deleted").map(({ file }) => file.url);
    });
  }

  #readFile(name: string, url: string): MarkedRecord[] {
    const rows = this.root.files.has(keyOf(url)) ? (this.#rows.get(keyOf(url)) ?? []) : [];
    const reading = { what: `file ${url} in the table`, name, sentMs: this.world.nowMs };
    const ownRows = rows.filter((row) => name !== ERASED_FORK || this.reads.recordOf(row).name !== ERASED_STREAM);
    return ownRows.map((row) => this.reads.sawRecord(reading, row.segmentId, row));
  }
}

function keyOf(url: string): string {
  return url.slice(URL_PREFIX.length);
}
