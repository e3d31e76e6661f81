/**
 * Finds the snapshots that an erasure can leave to their readers, once the current one has no erased row. An earlier snapshot may have
 * files that the current one lacks, such as those of an expired day, so those are searched too.
 */
import { isPicoError } from "../../../lib/errors.ts";
import { hasMetrics } from "./manifest.ts";
import type { ManifestFile } from "./manifest-list.ts";
import { type RowErasure, SearchStep } from "./row-erasure.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { Snapshot, TableVersion } from "./table-metadata.ts";

/** Whether something holds an erased row or its bounds. It is unknown if the step has ended first. */
type Finding = "clean" | "erased" | "unknown";

export class SnapshotSearch {
  /** By the URL of a manifest or a manifest list. */
  readonly #findings = new Map<string, Finding>();

  constructor(private readonly rows: RowErasure) {}

  /** Returns the ids of the snapshots that hold no erased row, or null if that takes another step. */
  async step(directory: TableDirectory, { snapshots }: TableVersion): Promise<number[] | null> {
    const step = new SearchStep();
    const cleanIds: number[] = [];
    for (const snapshot of snapshots.toReversed()) {
      const finding = await this.#remember(snapshot["manifest-list"], () => this.#searchSnapshot(directory, snapshot, step));
      if (finding === "unknown") return null;
      if (finding === "clean") cleanIds.push(snapshot["snapshot-id"]);
    }
    return cleanIds;
  }

  async #searchSnapshot(directory: TableDirectory, snapshot: Snapshot, step: SearchStep): Promise<Finding> {
    for (const manifest of await directory.readManifests(snapshot)) {
      const finding = await this.#remember(manifest.url, () => this.#searchManifest(directory, manifest, step));
      if (finding !== "clean") return finding;
    }
    return "clean";
  }

  async #searchManifest(directory: TableDirectory, manifest: ManifestFile, step: SearchStep): Promise<Finding> {
    for (const { status, file } of await directory.readEntries(manifest)) {
      // The entry of a deleted file has its bounds if an earlier release has written it.
      if ((status === "deleted" && !hasMetrics(file)) || this.rows.isClean(file.url)) continue;
      if (step.isFull) return "unknown";
      step.add(file);
      if (await this.rows.hasErasedRows(directory, file)) return "erased";
    }
    return "clean";
  }

  /** A snapshot with a missing or damaged file cannot be shown to be clean, and is of no use to readers either. */
  async #remember(url: string, search: () => Promise<Finding>): Promise<Finding> {
    const known = this.#findings.get(url) ?? "unknown";
    if (known !== "unknown") return known;
    const finding = await search().catch((error: unknown): Finding => {
      if (isPicoError(error, "conflict") || isPicoError(error, "corrupt")) return "erased";
      throw error;
    });
    this.#findings.set(url, finding);
    return finding;
  }
}
