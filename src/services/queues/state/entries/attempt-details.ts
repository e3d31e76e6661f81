/**
 * Keeps three details of an entry, which is a job in the queue's memory: its last error, the step that threw that error, and the limit of
 * attempts that its sender has set.
 *
 * Most entries have none of these, so they are not fields of `Entry`. A million jobs can fail with the same error, so entries with equal
 * details share one object, in memory and in a record.
 */

import type { Failure } from "../../definitions/queue-service.ts";
import type { DetailsRow, QueueRecord } from "../format/record.ts";
import type { RecordPart, StateTable } from "../format/state-table.ts";
import { LEASE_EXPIRED } from "./entries.ts";
import type { Entry } from "./entry.ts";

/**
 * Bounds the memory for errors. Once the distinct errors have this many characters, new ones are shortened. At twice as many, a new error
 * is replaced with `NOT_KEPT`, and the name of its step is dropped.
 */
const CHARACTERS_MAX = 1_000_000;
const SHORT_CHARACTERS = 100;
const NOT_KEPT = "the error was not kept, because too many different ones are waiting";

type Values = Omit<DetailsRow, "entries">;

interface SharedDetails {
  /** The values as one text, by which equal details are found. */
  readonly text: string;
  readonly values: Values;
  /** The number of entries that have these details. */
  entryCount: number;
}

export class AttemptDetails implements StateTable {
  readonly #byEntry = new Map<Entry, SharedDetails>();
  readonly #byText = new Map<string, SharedDetails>();
  readonly #changed = new Set<Entry>();
  #characters = 0;
  /** During a load, the stored details by stream and offset, until `attachLoaded` gives them to their entries. */
  readonly #loaded = new Map<string, Values>();

  /** An entry for which `isFailureInDoubt` is true shows that its lease has expired, but keeps its earlier error (`lease-requests.ts`). */
  constructor(private readonly isFailureInDoubt: (entry: Entry) => boolean = () => false) {}

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  of(entry: Entry): Values | undefined {
    const values = this.#byEntry.get(entry)?.values;
    return this.isFailureInDoubt(entry) ? { error: LEASE_EXPIRED, attemptsMax: values?.attemptsMax ?? null } : values;
  }

  noteAttemptsMax(entry: Entry, attemptsMax: number): void {
    this.set(entry, { error: null, ...this.of(entry), attemptsMax });
  }

  noteError(entry: Entry, { error, failedStep }: Failure): void {
    const attemptsMax = this.of(entry)?.attemptsMax ?? null;
    const values = { error, attemptsMax, failedStep };
    if (this.#characters < CHARACTERS_MAX || this.#byText.has(textOf(values))) this.set(entry, values);
    else if (this.#characters < 2 * CHARACTERS_MAX) this.set(entry, { ...values, error: error.slice(0, SHORT_CHARACTERS).toWellFormed() });
    else this.set(entry, { error: NOT_KEPT, attemptsMax });
  }

  forgetError(entry: Entry): void {
    this.set(entry, { error: null, attemptsMax: this.of(entry)?.attemptsMax ?? null });
  }

  /** Call it when the job has failed permanently. A dead entry has its error in a field of its own, so only the failed step is noted here. */
  noteDeath(entry: Entry, failedStep: string | undefined): void {
    const known = this.of(entry);
    if (known?.failedStep !== failedStep) this.set(entry, { error: null, attemptsMax: known?.attemptsMax ?? null, failedStep });
  }

  set(entry: Entry, { error, attemptsMax, failedStep }: Values): void {
    const values = { error, attemptsMax, ...(failedStep !== undefined && { failedStep }) };
    const text = textOf(values);
    if (this.#byEntry.get(entry)?.text === text) return;
    this.delete(entry);
    const shared = this.#byText.get(text) ?? { text, values, entryCount: 0 };
    if (shared.entryCount === 0) this.#characters += text.length;
    shared.entryCount += 1;
    this.#byText.set(text, shared);
    this.#byEntry.set(entry, shared);
    this.#changed.add(entry);
  }

  delete(entry: Entry): void {
    const shared = this.#byEntry.get(entry);
    if (shared === undefined) return;
    this.#byEntry.delete(entry);
    this.#changed.delete(entry);
    shared.entryCount -= 1;
    if (shared.entryCount > 0) return;
    this.#byText.delete(shared.text);
    this.#characters -= shared.text.length;
  }

  takeChanges(into: RecordPart<"details">): void {
    into.details = this.rowsOf(this.#changed);
    this.#changed.clear();
  }

  /** A snapshot has the details in the same records as their entries, which `StoredEntries` writes. */
  snapshot(): QueueRecord[] {
    return [];
  }

  apply({ settled = [], details = [] }: QueueRecord): void {
    // Drop the details of the jobs that this record settles. They come from earlier records, and no entry will need them.
    for (const { streamId, offset, count } of settled) {
      for (let at = 0; at < count && this.#loaded.size > 0; at++) this.#loaded.delete(`${streamId}-${offset + at}`);
    }
    for (const row of details) {
      for (const { streamId, offset } of row.entries) this.#loaded.set(`${streamId}-${offset}`, row);
    }
  }

  /** Gives a loaded entry its stored details, if it has any. */
  attachLoaded(entry: Entry): void {
    if (this.#loaded.size === 0) return;
    const key = `${entry.streamId}-${entry.offset}`;
    const values = this.#loaded.get(key);
    if (values !== undefined) this.set(entry, values);
    this.#loaded.delete(key);
  }

  finishLoad(): void {
    this.#loaded.clear();
    this.#changed.clear();
  }

  /** Returns the stored form of these entries' details, with one row for all entries that have the same. */
  rowsOf(entries: Iterable<Entry>): DetailsRow[] {
    const rows: DetailsRow[] = [];
    for (const [shared, group] of Map.groupBy(entries, (entry) => this.#byEntry.get(entry))) {
      if (shared !== undefined) rows.push({ ...shared.values, entries: group });
    }
    return rows;
  }
}

function textOf({ error, attemptsMax, failedStep }: Values): string {
  const step = failedStep === undefined ? "" : JSON.stringify(failedStep);
  return `${attemptsMax}${step} ${error ?? ""}`;
}
