/**
 * Commits five-minute files to a table for whole days, with the real upkeep and without a node. The data files are only described, with
 * the statistics of a real one, because a planner reads none of them.
 */
import { NO_COLUMNS } from "../../../../src/metadata/state/table-export.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { readStatistics } from "../../../../src/services/export/formats/parquet-input.ts";
import { DAY_MS } from "../../../../src/services/export/formats/paths.ts";
import { planMerge } from "../../../../src/services/export/iceberg/day-merge.ts";
import { type DataFile, encodeMetrics } from "../../../../src/services/export/iceberg/manifest.ts";
import { type TableChange, writeNextVersion } from "../../../../src/services/export/iceberg/next-version.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import type { TableVersion } from "../../../../src/services/export/iceberg/table-metadata.ts";
import { dataFileKey, keyOfUrl } from "../../../../src/services/export/iceberg/table-paths.ts";
import { nextDayToMerge, UPKEEP_LIMITS } from "../../../../src/services/export/iceberg/upkeep.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { TestFileStore } from "../table-stage.ts";
import { toFirstLayout } from "./first-layout.ts";

const FIRST_DAY_MS = Date.UTC(2030, 0, 1);
export const FILE_RECORDS = 1000;
const FILE_BYTES = 50_000;

export class SimulatedDays {
  readonly store: TestFileStore;
  readonly directory: TableDirectory;
  table: TableVersion | null = null;
  readonly #random = new SeededRandom(1);
  #version = 0;
  #nowMs = FIRST_DAY_MS;

  constructor(
    root: string,
    private readonly segmentCount: number,
    private readonly intervalMs = 300_000,
  ) {
    this.store = new TestFileStore(root);
    this.directory = new TableDirectory(this.store, "_iceberg/s/0-1");
  }

  async runDay(): Promise<void> {
    for (const endMs = this.#nowMs + DAY_MS; this.#nowMs < endMs; ) {
      const metrics = metricsOf(this.#nowMs, this.#nowMs + this.intervalMs - 1);
      const added = await Promise.all(Array.from({ length: this.segmentCount }, () => this.#describe(this.#nowMs, 1, metrics)));
      this.#nowMs += this.intervalMs;
      await this.#commit({ added, lastKey: null });
      const next = this.table && nextDayToMerge(this.table, UPKEEP_LIMITS);
      if (this.table === null || next === null || next.atMs > this.#nowMs) continue;
      const plan = await planMerge(this.directory, this.table, next.day);
      const fileCount = plan.inputs.reduce((sum, { recordCount }) => sum + recordCount / FILE_RECORDS, 0);
      const dayMs = next.day * DAY_MS;
      await this.#commit({
        ...plan,
        outputs: plan.inputs.length < 2 ? [] : [await this.#describe(dayMs, fileCount, metricsOf(dayMs, dayMs + DAY_MS - 1))],
      });
    }
  }

  async liveFiles(): Promise<DataFile[]> {
    const manifests = await this.directory.readManifests(this.table?.snapshots.at(-1));
    const entries = await Promise.all(manifests.map((manifest) => this.directory.readEntries(manifest)));
    return entries.flat().flatMap(({ status, file }) => (status === "deleted" ? [] : [file]));
  }

  async #describe(atMs: number, fileCount: number, metrics: DataFile["metrics"]): Promise<DataFile> {
    const key = dataFileKey(this.directory.key, atMs, "file", this.#random);
    await this.store.create(key, new Uint8Array());
    const url = this.directory.urlOf(key);
    return { url, day: Math.floor(atMs / DAY_MS), recordCount: fileCount * FILE_RECORDS, sizeBytes: fileCount * FILE_BYTES, metrics };
  }

  async #commit(content: TableChange["content"]): Promise<void> {
    const { snapshotsMax } = UPKEEP_LIMITS;
    const [base, version] = [this.table, ++this.#version];
    this.table = await writeNextVersion(this.directory, this.#random, {
      version,
      base,
      nowMs: this.#nowMs,
      snapshotsMax,
      columns: NO_COLUMNS,
      content,
    });
    if (base !== null) await this.directory.deleteExpired(version, this.table, base, snapshotsMax);
    // As in an upgrade, so that manifests of both layouts are merged.
    if (version === 3) await this.#rewriteInFirstLayout();
  }

  async #rewriteInFirstLayout(): Promise<void> {
    for (const { url } of await this.directory.readManifests(this.table?.snapshots.at(-1))) {
      await this.store.replace(keyOfUrl(this.directory.key, url), toFirstLayout(await this.directory.read(url)));
    }
  }
}

function metricsOf(firstMs: number, lastMs: number): DataFile["metrics"] {
  const encoder = new ParquetEncoder({ contentType: "", segment: 0 }, true);
  const chunks = [firstMs, lastMs].map((timestampMs, offset) => encoder.add({ offset, timestampMs, key: null, headers: [], body: null }));
  return encodeMetrics(readStatistics(Buffer.concat([...chunks, encoder.finish()])));
}
