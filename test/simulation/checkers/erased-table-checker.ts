/** Reads the tables of erased streams as an engine would, which can ask for any snapshot that a metadata file still names. */
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import { filesOfAnySnapshot, filesOfCurrentSnapshot, type ReadUrl } from "../../support/table-snapshots.ts";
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
  readonly #read: ReadUrl = (url) => this.root.files.get(keyOf(url));

  constructor(
    private readonly world: World,
    private readonly root: SimFileRoot,
    private readonly model: ErasureModel,
    private readonly reads: ErasedReadChecker,
  ) {}

  noteFile(key: string, rows: readonly FileRow[]): void {
    this.#rows.set(key, rows);
  }

  /** Checks that no snapshot has an unreadable record. A fork's table is left out, because the status lists it as unreached. */
  checkSnapshots(name: string): void {
    const isMetadata = (key: string): boolean => key.includes(`/${streamDirectory(name)}/`) && key.endsWith(".metadata.json");
    const metadataFiles = [...this.root.files].filter(([key]) => isMetadata(key)).map(([, bytes]) => bytes);
    for (const url of filesOfAnySnapshot(metadataFiles, this.#read)) this.#readRows(name, url);
    if (metadataFiles.length > 0) this.world.trace.count("snapshots of an erased table read");
  }

  /** Checks that the current snapshot has every record that no erasure may have removed, and none twice. */
  checkWhole(name: string, metadataJson: string | null): void {
    const { world, model, reads } = this;
    const urls = metadataJson === null ? [] : filesOfCurrentSnapshot(Buffer.from(metadataJson), this.#read);
    const rows = new Set<MarkedRecord>();
    for (const record of urls.flatMap((url) => this.#readRows(name, url))) {
      world.check(!rows.has(record), () => `the table of ${name} has ${describeRecord(record)} twice`);
      rows.add(record);
    }
    for (const record of model.recordsOf(name)) {
      world.check(rows.has(record) || !reads.mustStay(record), () => `the table of ${name} lacks ${describeRecord(record)}`);
    }
  }

  #readRows(name: string, url: string): MarkedRecord[] {
    const rows = this.#rows.get(keyOf(url)) ?? [];
    const reading = { what: `file ${url} in the table`, name, sentMs: this.world.nowMs };
    const ownRows = rows.filter((row) => name !== ERASED_FORK || this.reads.recordOf(row).name !== ERASED_STREAM);
    return ownRows.map((row) => this.reads.sawRecord(reading, row.segmentId, row));
  }
}

function keyOf(url: string): string {
  return url.slice(URL_PREFIX.length);
}
