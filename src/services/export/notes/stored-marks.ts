/**
 * Stores the marks of typed columns in the options of their stream or topic, where every node finds them.
 *
 * Each mark is an option of its own, `column:{column id}:{mark}`, with the value true. So the owners of several partitions can add theirs
 * at the same time. A column gets a new id with its new type, and so starts without marks.
 *
 * The option `column-misfit-at:{column id}` has the database time at which the column last met a misfit, to within an hour.
 * A backfill meets the earlier misfits again, so it sets that time only for a new kind of them.
 */

import type { Logger } from "../../../lib/telemetry/log.ts";
import { isDeletedScope, streamsOfScope, tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { StreamOptions } from "../../../metadata/commands/stream-options.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { originalName } from "../../../metadata/state/final-export.ts";
import { isFilledByBackfill, isRunning, type StoredColumn, widenedColumnsOf } from "../../../metadata/state/table-export.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ColumnNote } from "../../../wire/files-status.ts";
import { type ColumnMarks, essentialMarks, type Mark } from "../formats/column-marks.ts";
import { bodiesNote, type ExportedColumns, misfitNote, payloadsNote, textNote, timeUnitNote, unmarkedMisfitNote } from "./column-notes.ts";

const OPTION_PREFIX = "column:";
const TIME_OPTION_PREFIX = "column-misfit-at:";
/** A steady flow of misfits costs one command in this time. */
const MISFIT_TIME_STEP_MS = 3_600_000;

interface Scope extends ExportedColumns {
  readonly columns: readonly StoredColumn[];
  readonly options: StreamOptions;
  /** The columns whose misfits a running backfill is counting again. */
  readonly recountedIds: readonly number[];
  /** By the id of each column that is to replace a narrower one, the id of that. */
  readonly narrowIds: ReadonlyMap<number, number>;
  readonly wideningIds: readonly number[];
}

interface MarkChange {
  readonly column: StoredColumn;
  readonly before: readonly Mark[];
  readonly after: readonly Mark[];
  readonly hasNewMisfits: boolean;
}

interface MarkRecorderDeps {
  readonly metadata: Pick<Metadata, "view" | "propose" | "databaseNowMs">;
  readonly log: Logger;
}

/** Returns the notes for the typed columns of a stream or topic, from this node's view. */
export function columnNotesOf(view: View, scopeId: number): ColumnNote[] {
  const scope = findScope(view, scopeId);
  if (scope === null) return [];
  // A backfill counts from 0 again, and keeps the marks of the columns that it does not change.
  const mayHaveMisfits = ({ id, misfitCount }: StoredColumn): boolean => misfitCount > 0 || scope.recountedIds.includes(id);
  const notes = scope.columns.flatMap((column) => {
    const marks = marksIn(scope.options, column.id);
    if (hasUnmarkedMisfits(column, marks)) return [unmarkedMisfitNote(scope, column), timeUnitNote(column, marks)];
    return [mayHaveMisfits(column) ? misfitNote(scope, column, marks) : null, timeUnitNote(column, marks)];
  });
  const hasMet = (mark: Mark): boolean =>
    scope.columns.some((column) => mayHaveMisfits(column) && marksIn(scope.options, column.id).includes(mark));
  const textNotes = scope.columns.filter(({ id, type }) => type === "string" && scope.wideningIds.includes(id)).map(textNote);
  const bodyNotes = [hasMet("body") ? bodiesNote(scope) : null, hasMet("payload") ? payloadsNote(scope) : null];
  return [...notes, ...textNotes, ...bodyNotes].filter((note) => note !== null);
}

/** Returns null if the column has met no misfit since it got its type, or only under a release that kept no time. */
export function lastMisfitAtMs(options: StreamOptions, columnId: number): number | null {
  const atMs = options[timeOptionOf(columnId)];
  return typeof atMs === "number" ? atMs : null;
}

export class MarkRecorder {
  /** Files that are written at the same time take turns, so that only the first of them logs a note. */
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor(private readonly deps: MarkRecorderDeps) {}

  /**
   * Stores the marks that are new, and logs the notes that they bring. Most calls need no command.
   * Call it before the misfits are counted, so that no node shows a count without its remedy.
   */
  async record(scopeId: number, found: readonly ColumnMarks[], { isBackfill = false } = {}): Promise<void> {
    if (found.length === 0) return;
    const turn = this.#lastTurn.then(() => this.#record(scopeId, found, { isBackfill }));
    this.#lastTurn = Promise.allSettled([turn]);
    await turn;
  }

  async #record(scopeId: number, found: readonly ColumnMarks[], { isBackfill }: { readonly isBackfill: boolean }): Promise<void> {
    const { metadata } = this.deps;
    const scope = findScope(metadata.view, scopeId);
    if (scope === null) return;
    const columns = scope.columns.map((column): MarkChange => {
      const before = marksIn(scope.options, column.id);
      const added = found.flatMap(({ columnId, marks }) => (columnId === column.id ? marks : []));
      // With only these marks, the column's earlier misfits would pass for such bodies too.
      const kept = hasUnmarkedMisfits(column, before) ? added.filter((mark) => !isBodyMark(mark)) : added;
      const after = essentialMarks([...before, ...kept]);
      const news = isBackfill ? after.filter((mark) => !isKnownMisfit(scope, column.id, mark)) : added;
      return { column, before, after, hasNewMisfits: !news.every(isTimeMark) };
    });
    const wanted = new Set(columns.flatMap(({ column, after }) => after.map((mark) => optionOf(column.id, mark))));
    const missing = [...wanted].filter((name) => scope.options[name] === undefined);
    const times = newMisfitTimes(scope, columns, Math.floor(metadata.databaseNowMs()));
    if (missing.length === 0 && times.length === 0) return;
    for (const id of [...scope.columns.map((column) => column.id), ...scope.narrowIds.values()]) wanted.add(timeOptionOf(id));
    const isOwn = (name: string): boolean => name.startsWith(OPTION_PREFIX) || name.startsWith(TIME_OPTION_PREFIX);
    const outdated = Object.keys(scope.options).filter((name) => isOwn(name) && !wanted.has(name));
    const options = Object.fromEntries([...outdated.map((name) => [name, null]), ...missing.map((name) => [name, true]), ...times]);
    // A deleted stream has no options to change, so each file of its final export may log the same note.
    if (!scope.isDeleted) await metadata.propose({ type: "set_options", scopeId, options, retention: {} }).outcome;
    this.#logNewNotes(scope, columns);
  }

  /** Logs each note once, and a column's misfits once more if they get a command only later. */
  #logNewNotes(scope: Scope, changes: readonly MarkChange[]): void {
    const { log } = this.deps;
    const isNew = (mark: Mark): boolean =>
      changes.some(({ after }) => after.includes(mark)) && !changes.some(({ before }) => before.includes(mark));
    if (isNew("body")) log.warn("failed to read bodies for typed columns", logFieldsOf(scope.name, bodiesNote(scope)));
    if (isNew("payload")) log.warn("typed columns do not read payloads", logFieldsOf(scope.name, payloadsNote(scope)));
    for (const { column, before, after } of changes) {
      const earlier = misfitNote(scope, column, before);
      const misfits = misfitNote(scope, column, after);
      if (misfits !== null && (earlier === null || misfits.remedies.length > earlier.remedies.length)) {
        log.warn("values did not fit a typed column", logFieldsOf(scope.name, misfits));
      }
      const timeUnit = before.some(isTimeMark) ? null : timeUnitNote(column, after);
      if (timeUnit !== null) log.info("a typed column guessed the unit of a time", logFieldsOf(scope.name, timeUnit));
    }
  }
}

/** Also finds a deleted stream or topic during its final export. */
function findScope(view: View, scopeId: number): Scope | null {
  const entry = tableExportOf(view, scopeId);
  if (entry?.columns === undefined) return null;
  const isTable = streamsOfScope(view, scopeId)[0]?.files?.format === "iceberg";
  const columns = widenedColumnsOf(entry);
  const isRecounted = (id: number): boolean => isTable && isRunning(entry.backfill) && isFilledByBackfill(entry, id);
  const narrowIds = new Map<number, number>();
  for (const narrow of entry.columns.list) {
    const wider = entry.widening?.pending.find(({ name }) => name === narrow.name);
    if (wider !== undefined) narrowIds.set(wider.id, narrow.id);
  }
  return {
    name: originalName(entry.name),
    isTable,
    isDeleted: isDeletedScope(entry),
    recountedIds: columns.map(({ id }) => id).filter(isRecounted),
    narrowIds,
    columns,
    wideningIds: entry.widening?.columnIds ?? [],
    prefixed: entry.standardNames?.prefixed ?? [],
    options: entry.settings.options ?? {},
  };
}

/** Releases up to 0.8.0 counted misfits without leaving marks. */
function hasUnmarkedMisfits({ misfitCount }: StoredColumn, marks: readonly Mark[]): boolean {
  return misfitCount > 0 && marks.every(isTimeMark);
}

/** Whether a backfill that meets this mark has only met misfits of which the user was told before. A wider column loses no further value. */
function isKnownMisfit(scope: Scope, columnId: number, mark: Mark): boolean {
  const concernedIds = isBodyMark(mark) ? scope.columns.map(({ id }) => id) : [columnId];
  return narrowMisfitAtMs(scope, columnId) !== null || concernedIds.some((id) => marksIn(scope.options, id).includes(mark));
}

function narrowMisfitAtMs({ narrowIds, options }: Scope, columnId: number): number | null {
  const narrowId = narrowIds.get(columnId);
  return narrowId === undefined ? null : lastMisfitAtMs(options, narrowId);
}

/** Returns the options for the columns that have met misfits, unless their stored times are recent enough. A wider column inherits its time. */
function newMisfitTimes(scope: Scope, changes: readonly MarkChange[], nowMs: number): [name: string, atMs: number][] {
  return changes.flatMap(({ column: { id }, hasNewMisfits }): [string, number][] => {
    const storedMs = lastMisfitAtMs(scope.options, id);
    if (hasNewMisfits) return nowMs - (storedMs ?? 0) >= MISFIT_TIME_STEP_MS ? [[timeOptionOf(id), nowMs]] : [];
    const inheritedMs = storedMs === null ? narrowMisfitAtMs(scope, id) : null;
    return inheritedMs === null ? [] : [[timeOptionOf(id), inheritedMs]];
  });
}

function timeOptionOf(columnId: number): string {
  return `${TIME_OPTION_PREFIX}${columnId}`;
}

function optionOf(columnId: number, mark: Mark | ""): string {
  return `${OPTION_PREFIX}${columnId}:${mark}`;
}

function marksIn(options: StreamOptions, columnId: number): Mark[] {
  const prefix = optionOf(columnId, "");
  return Object.keys(options).flatMap((name) => (name.startsWith(prefix) ? [name.slice(prefix.length) as Mark] : []));
}

function isBodyMark(mark: Mark): boolean {
  return mark === "body" || mark === "payload";
}

function isTimeMark(mark: Mark): boolean {
  return mark.startsWith("unit-");
}

function logFieldsOf(stream: string, { column, message, remedies: [remedy] }: ColumnNote): Record<string, string> {
  return {
    stream,
    ...(column !== null && { column }),
    problem: message,
    ...(remedy !== undefined && { remedy: `${remedy.purpose}, run: ${remedy.command}` }),
  };
}
