/**
 * Searches every data object that may hold a record of one erasure, and rewrites those that do. Runs on the lease holder.
 *
 * It works in passes, each over the objects that were committed since the last one began, oldest first. Merging goes on meanwhile, and may
 * copy the records of an object that has not been searched yet. The copies are newer than the pass, so another pass follows in that case.
 *
 * Invariant: no live object that was committed below `searchedBelowIndex` has such a record. So a new lease holder continues from there.
 */

import { UNDEDICATED_LEVEL } from "../../engine/merging/dedicated-objects.ts";
import { type ErasedRecords, findErased } from "../../engine/merging/erasing.ts";
import { hasSpaceForMerge, Merger, type MergerDeps, toUnusable } from "../../engine/merging/merger.ts";
import { ObjectScan } from "../../engine/objects/object-scan.ts";
import { MissingObject } from "../../engine/objects/scan-source.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { PicoError } from "../../lib/errors.ts";
import { DEDICATED_LEVEL } from "../../metadata/commands/command.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import { Findings } from "./findings.ts";
import type { StoredRecords } from "./stored-records.ts";

export interface ObjectSearchDeps extends MergerDeps {
  readonly stopping: AbortSignal;
}

/** Stores what the search finds. */
export interface SearchListener {
  afterRewrite(findings: Findings): void;
}

export class ObjectSearch {
  readonly #merger: Merger;
  /** The rest of this pass: the index at which each object was committed, by its id. */
  #pending = new Map<number, number>();
  /** The pass has the objects that were committed below this index. */
  #passBelowIndex: number;
  #needsPass = true;
  /** The log rows that have committed this search's own rewrites. Their objects need no search. */
  readonly #rewriteIndexes = new Set<number>();

  /** Everything below the erasure's ends must be uploaded. */
  constructor(
    private readonly deps: ObjectSearchDeps,
    private readonly records: StoredRecords,
    private readonly listener: SearchListener,
    searchedBelowIndex: number,
  ) {
    this.#merger = new Merger(deps);
    this.#passBelowIndex = searchedBelowIndex;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  get isFinished(): boolean {
    return this.#pending.size === 0 && !this.#needsPass;
  }

  get searchedBelowIndex(): number {
    return this.#pending.values().reduce((lowest, index) => Math.min(lowest, index), this.#passBelowIndex);
  }

  /** Searches the next object, and rewrites it if necessary. After an error, the other objects go first. */
  async step(): Promise<void> {
    if (this.#pending.size === 0) this.#beginPass();
    const [next] = this.#pending;
    if (next === undefined) return;
    const [objectId, liveIndex] = next;
    try {
      if (!(await this.#eraseFrom(objectId))) this.#needsPass = true;
    } catch (error) {
      this.#pending.delete(objectId);
      this.#pending.set(objectId, liveIndex);
      // The object may be missing from the store because another node has merged it.
      await this.deps.metadata.catchUp();
      const entry = this.#liveObject(objectId);
      if (entry === null) this.#needsPass = true;
      // The loss of other streams' objects must not hold up this one.
      else if (!(error instanceof MissingObject) || this.records.mayHaveReadable(entry)) throw toUnusable(error);
    }
    this.#pending.delete(objectId);
  }

  #beginPass(): void {
    const isNew = ([, liveIndex]: readonly [number, number]): boolean =>
      liveIndex >= this.#passBelowIndex && !this.#rewriteIndexes.has(liveIndex);
    const objects = this.records.objects().map(({ objectId, liveIndex }) => [objectId, liveIndex ?? 0] as const);
    this.#pending = new Map(objects.filter(isNew).sort(([, left], [, right]) => left - right));
    this.#passBelowIndex = this.deps.metadata.view.appliedIndex + 1;
    this.#needsPass = false;
  }

  /** Returns false if a merge has replaced the object first. */
  async #eraseFrom(objectId: number): Promise<boolean> {
    const entry = this.#liveObject(objectId);
    if (entry === null) return false;
    const findings = new Findings(this.records);
    const erased = await this.#search(entry, findings);
    if (erased.ranges.size === 0 && !erased.hasDropped) return true;
    if (!(await this.#rewrite(entry, erased))) return false;
    this.listener.afterRewrite(findings);
    return true;
  }

  async #search(entry: ObjectEntry, findings: Findings): Promise<ErasedRecords> {
    const { clock, settings, stopping } = this.deps;
    const pace = new TimeSlicer(clock, { signal: stopping });
    const scan = await ObjectScan.open({ ...this.#merger.scanDeps(pace), freesBlocks: true }, entry, settings.windowBytesMax);
    return findErased(scan, { selection: this.records, pace, onErased: (streamId, cursor) => findings.add(streamId, cursor) });
  }

  async #rewrite(entry: ObjectEntry, erased: ErasedRecords): Promise<boolean> {
    const { metadata, space, stopping } = this.deps;
    const { level = 0, sizeBytes = 0 } = entry.summary ?? {};
    if (!hasSpaceForMerge(metadata, space, sizeBytes)) {
      throw new PicoError("storage_full", `the disk has no room to rewrite a data object of ${sizeBytes} bytes; free some space`);
    }
    const outputLevel = level === DEDICATED_LEVEL ? UNDEDICATED_LEVEL : level;
    if ((await this.#merger.run({ inputs: [entry], outputLevel, reason: "erase", erased }, stopping)) !== "done") return false;
    // A row has the commands of one node, which runs one merge at a time. Its uploads and bases have only later records.
    const index = metadata.view.object(entry.objectId)?.destroyedIndex ?? null;
    if (index !== null) this.#rewriteIndexes.add(index);
    return true;
  }

  #liveObject(objectId: number): ObjectEntry | null {
    const entry = this.deps.metadata.view.object(objectId);
    return entry?.state === "live" ? entry : null;
  }
}
