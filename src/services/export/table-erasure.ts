/**
 * Carries out the stage `table` of an erasure, in steps that the table's committer runs in the place of merges.
 *
 * ```
 *  wait for unmarked files to be committed ─▶ rewrite those with erased rows ─▶ expire the snapshots with them ─▶ delete unlisted files
 * ```
 *
 * The names of the files (`metadata/state/erasure-mark.ts`) and the table's version say what is left. A new committer only repeats the
 * search of the files that had no erased row. Records that are not in a file yet need no wait, because reads no longer return erased ones.
 */
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../lib/telemetry/loop-stats.ts";
import { streamsWithUnerasedPlan } from "../../metadata/apply/table-erasure.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import { supports } from "../../metadata/commands/features.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { directoryOfNotice, dropNotices, mayHaveFiles } from "../../metadata/state/dropped-tables.ts";
import type { Erasure } from "../../metadata/state/erasure.ts";
import { erasureMark, hasErasureMark } from "../../metadata/state/erasure-mark.ts";
import { type ErasedTarget, runningTargetsOf } from "../../metadata/state/erasure-requests.ts";
import { isStaleFile, type TableExport, type TablePointer } from "../../metadata/state/table-export.ts";
import { awaitMirror, type MirrorDeps } from "./await-mirror.ts";
import { columnsOfCopy } from "./file-columns.ts";
import type { FileStore } from "./file-service.ts";
import { streamDirectory } from "./formats/paths.ts";
import type { Rewrite } from "./iceberg/day-merge.ts";
import { erasedRowsOf } from "./iceberg/erased-rows.ts";
import type { InputFile, MergeDeps, RewriteOptions } from "./iceberg/file-rewrite.ts";
import type { Purge } from "./iceberg/next-version.ts";
import { RowErasure } from "./iceberg/row-erasure.ts";
import { SnapshotSearch } from "./iceberg/snapshot-search.ts";
import { deleteTableFiles } from "./iceberg/stored-tables.ts";
import type { TableVersion } from "./iceberg/table-metadata.ts";
import { streamDirectoryOfKey } from "./iceberg/table-paths.ts";
import { deleteUnlistedFiles } from "./iceberg/unlisted-files.ts";
import { findTable, type Table } from "./table-lookup.ts";

/** From the start of one step to that of the next. */
const STEP_INTERVAL_MS = 1000;
const RETRY_MS = 10_000;
/** Each note is a command. */
const PROGRESS_INTERVAL_MS = 10_000;
const WAITING_FOR_FILES = "waiting for the table's latest files to be committed";
const WAITING_FOR_MEMORY = "waiting for free memory to search the table's files";
const WAITING_FOR_BACKUP = "waiting for a backup to end, because nothing is deleted during one";

interface LeftoverDeps extends MirrorDeps {
  readonly metadata: Metadata & { readonly clusterIdentity: string };
  readonly store: FileStore;
}

export interface TableErasureDeps extends MergeDeps, LeftoverDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** While this returns true, no merge, backfill or search for erased rows begins a step. @default never */
  readonly isMergingPostponed?: () => boolean;
}

export class TableErasure {
  readonly id: number;
  readonly #mark: string;
  readonly #rows: RowErasure;
  readonly #snapshots: SnapshotSearch;
  #hasRemovedRows = false;
  #isFailing = false;
  /** The lowest count so far of the files left to search. */
  #remainingCount = Number.POSITIVE_INFINITY;
  /** Monotonic times. */
  #stepAtMs = 0;
  #progressAtMs = 0;

  private constructor(
    private readonly deps: TableErasureDeps,
    private readonly scopeId: number,
    erasure: Erasure,
    targets: readonly ErasedTarget[],
  ) {
    this.id = erasure.id;
    this.#mark = erasureMark(erasure);
    this.#rows = new RowErasure(deps, erasedRowsOf(targets, deps.metadata.view.lossHistory.losses), this.#mark);
    this.#snapshots = new SnapshotSearch(this.#rows);
  }

  /** Returns null unless an erasure is waiting for the table. */
  static of(deps: TableErasureDeps, { scopeId, erasure }: Table): TableErasure | null {
    if (erasure === undefined) return null;
    return new TableErasure(deps, scopeId, erasure, runningTargetsOf(tableExportOf(deps.metadata.view, scopeId)));
  }

  get isStepDue(): boolean {
    return this.deps.clock.monotonicMs() >= this.#stepAtMs;
  }

  /** Merges and backfills wait for this, because they would copy the rows into files that need another search. */
  get hasRemovedRows(): boolean {
    return this.#hasRemovedRows;
  }

  /** Whether a waiting file must be committed before the search. */
  needsCommit({ waiting }: TablePointer): boolean {
    return waiting.some(({ key }) => !hasErasureMark(key, this.#mark));
  }

  /**
   * Returns what to commit before the next step, if anything. `table` must be from the current view. `isInPlace` means that the committer
   * has checked the table's version, and that it needs no move. A failure becomes the erasure's note.
   */
  async step(table: Table, isInPlace: boolean): Promise<Rewrite | Purge | null> {
    this.#stepAtMs = this.deps.clock.monotonicMs() + STEP_INTERVAL_MS;
    try {
      return await this.#step(table, isInPlace);
    } catch (error) {
      if (!isPicoError(error)) throw error;
      if (this.deps.stopping.aborted) return null;
      if (!this.#isFailing) this.deps.log.warn("failed to erase rows from a table; retrying", { stream: table.name, error });
      await this.#fail(error.message);
      return null;
    }
  }

  async #step(table: Table, isInPlace: boolean): Promise<Rewrite | Purge | null> {
    const { metadata, isMergingPostponed } = this.deps;
    const { pointer, directory } = table;
    if (pointer.error !== null && !this.#hasRemovedRows) return this.#fail(`failed to commit to the table: ${pointer.error}`);
    const isComplete = !this.needsCommit(pointer) && streamsWithUnerasedPlan(metadata.view, this.scopeId).length === 0;
    if (!isComplete || !isInPlace || pointer.version === 0) return this.#wait(WAITING_FOR_FILES);
    if (this.#hasRemovedRows && isGcHeld(metadata)) return this.#wait(WAITING_FOR_BACKUP);
    const base = await directory.readVersion(pointer.version);
    this.#hasRemovedRows = base.erasureMark === this.#mark;
    if (this.#hasRemovedRows) return this.#finish(table, base);
    if (isMergingPostponed?.() === true) return this.#wait(WAITING_FOR_MEMORY);
    const plan = await this.#rows.plan(directory, base);
    if (plan.files.length === 0) return this.#planPurge(table, base);
    await this.#showProgress(plan.remainingCount);
    const rewrite = await this.#rows.erase(directory, plan, (file) => this.#copyOptionsOf(table, file));
    return rewrite && { ...rewrite, baseMark: base.erasureMark };
  }

  /** Returns null if the search of the earlier snapshots takes another step. */
  async #planPurge({ directory, pointer }: Table, base: TableVersion): Promise<Purge | null> {
    const purge = { erasureMark: this.#mark, searchedVersion: pointer.version };
    // An older node would keep only the files of the oldest snapshot, and so delete rows.
    if (!supports(this.deps.metadata.view, "keptSnapshots")) return { ...purge, cleanSnapshotIds: null };
    const cleanSnapshotIds = await this.#snapshots.step(directory, base);
    return cleanSnapshotIds && { ...purge, cleanSnapshotIds };
  }

  /** The copy of a file that a running backfill has not reached yet is stale too, and keeps the values that the backfill needs. */
  #copyOptionsOf({ columns: { prefixed = [] } }: Table, { url }: InputFile): RewriteOptions {
    const scope: TableExport = tableExportOf(this.deps.metadata.view, this.scopeId) ?? {};
    const { backfill } = scope;
    const isStale = backfill !== undefined && isStaleFile(url, backfill);
    return {
      columns: columnsOfCopy(scope, isStale),
      prefixed,
      backfill: isStale ? undefined : backfill,
      framedParts: [],
      isCopy: true,
      lookUp: async () => new Map(),
    };
  }

  async #finish(table: Table, base: TableVersion): Promise<null> {
    if (!(await deleteLeftovers(this.deps, table, base))) return this.#wait(WAITING_FOR_BACKUP);
    await this.deps.metadata.propose({ type: "finish_erasure_stage", scopeId: this.scopeId, erasureId: this.id, stage: "table" }).outcome;
    return null;
  }

  /** A failure stays in the note until the search has got further, so that a retry does not hide it. */
  async #showProgress(remainingCount: number): Promise<void> {
    const nowMs = this.deps.clock.monotonicMs();
    const hasAdvanced = remainingCount < this.#remainingCount;
    this.#remainingCount = Math.min(remainingCount, this.#remainingCount);
    if (this.#isFailing ? !hasAdvanced : nowMs < this.#progressAtMs) return;
    this.#progressAtMs = nowMs + PROGRESS_INTERVAL_MS;
    await this.#report(`${remainingCount} of the table's files left to search`, { isFailing: false });
  }

  async #wait(note: string): Promise<null> {
    this.#progressAtMs = 0;
    await this.#report(note, { isFailing: false });
    return null;
  }

  async #fail(problem: string): Promise<null> {
    this.#stepAtMs = this.deps.clock.monotonicMs() + RETRY_MS;
    await this.#report(boundedText(problem, PROBLEM_CHARACTERS_MAX), { isFailing: true });
    return null;
  }

  /** If this fails, the next step reports instead. */
  async #report(note: string, { isFailing }: { readonly isFailing: boolean }): Promise<void> {
    const { metadata } = this.deps;
    const { scopeId } = this;
    this.#isFailing = isFailing;
    const erasure = tableExportOf(metadata.view, scopeId)?.erasure;
    if (erasure?.stage !== "table" || (erasure.note === note && erasure.isFailing === isFailing)) return;
    const name = { scopeId, erasureId: this.id, stage: erasure.stage };
    await metadata.propose({ type: "report_erasure", ...name, note, isFailing }).outcome.catch((error: unknown) => {
      if (!isPicoError(error)) throw error;
    });
  }
}

/**
 * Deletes the unlisted files of the scope's table again, for the last stage of an erasure. A create that had timed out, or that a former
 * owner had begun, may have added one since. It also deletes what is left of the name's dropped tables. Any node can call it. Returns false
 * if a backup prevents it.
 */
export async function deleteLateTableFiles(deps: LeftoverDeps, scopeId: number): Promise<boolean> {
  if (!(await deleteDroppedTables(deps, scopeId))) return false;
  const table = findTable(deps.metadata, deps.store, scopeId);
  if (table === null || table.pointer.version === 0) return true;
  return deleteLeftovers(deps, table, await table.directory.readVersion(table.pointer.version));
}

async function deleteDroppedTables(deps: LeftoverDeps, scopeId: number): Promise<boolean> {
  const { metadata, store } = deps;
  const scope = tableExportOf(metadata.view, scopeId);
  if (scope === null) return true;
  const directories = dropNotices(metadata.view).filter(mayHaveFiles).map(directoryOfNotice);
  for (const directory of directories.filter((each) => streamDirectoryOfKey(each) === streamDirectory(scope.name))) {
    await awaitMirror(deps);
    if ((await deleteTableFiles(store, directory, () => !isGcHeld(metadata))) === null) return false;
  }
  return true;
}

async function deleteLeftovers(deps: LeftoverDeps, { scopeId, directory }: Table, version: TableVersion): Promise<boolean> {
  const { metadata, store } = deps;
  const isLatest = (): boolean => erasureMark(tableExportOf(metadata.view, scopeId)?.erasure) === version.erasureMark;
  // A table that was started after the stage has never had the rows.
  if (!isLatest()) return true;
  return deleteUnlistedFiles(store, directory, version, async () => {
    // The files of a later erasure lack this one's mark, so the listing must be older than the view.
    await metadata.catchUp();
    await awaitMirror(deps);
    return isLatest() && !isGcHeld(metadata);
  });
}
