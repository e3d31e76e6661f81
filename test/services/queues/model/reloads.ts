/** Checks that a load from a queue's changes gives its state in memory, and that a load from a snapshot gives the same. */
import { offsetsOf } from "../../../../src/services/queues/state/entries/delayed-blocks.ts";
import { toEntryRows } from "../../../../src/services/queues/state/entries/entry-rows.ts";
import type { QueueRecord } from "../../../../src/services/queues/state/format/record.ts";
import { QUEUE_RECORD } from "../../../../src/services/queues/state/format/record-format.ts";
import { QueueState, type StreamLookups } from "../../../../src/services/queues/state/state.ts";
import { formatRef } from "../../../../src/wire/jobs.ts";
import { patchMethod } from "../../../simulation/variants/patch-method.ts";
import { expectEqual } from "./difference.ts";

const { apply } = QueueState.prototype;

export class ReloadChecker {
  /** The records that each state has loaded and written, without its own snapshots. They are texts, because rows keep changing. */
  readonly #texts = new WeakMap<QueueState, string[]>();
  /** The states that have written since the last check, with the time of that write. */
  readonly #unchecked = new Map<QueueState, number>();
  readonly #uninstall: () => void;

  constructor() {
    const note = (state: QueueState, record: QueueRecord): void => this.#note(state, record);
    this.#uninstall = patchMethod(
      QueueState.prototype,
      "apply",
      (real) =>
        function (this: QueueState, record) {
          note(this, record);
          real.call(this, record);
        },
    );
  }

  noteWrite(state: QueueState, record: QueueRecord, nowMs: number): void {
    // The state may have been loaded before this checker was installed.
    if (!this.#texts.has(state)) return;
    this.#note(state, record);
    this.#unchecked.set(state, nowMs);
  }

  #note(state: QueueState, record: QueueRecord): void {
    const texts = this.#texts.get(state) ?? [];
    texts.push(toText(record));
    this.#texts.set(state, texts);
  }

  check(): void {
    for (const [state, nowMs] of this.#unchecked) {
      const records = this.#texts.get(state).map(fromText);
      const fromChanges = load(state.lookups, records, nowMs);
      if (!state.hasChanges) compare("a load brings back the state", describeWritten(fromChanges), describeWritten(state));
      // Taking a snapshot also drops rows that have no effect. So it is not taken from the node's state, and comes before `describe`.
      const snapshot = Array.from(
        fromChanges.snapshot(() => nowMs),
        toText,
      );
      const fromSnapshot = load(state.lookups, snapshot.map(fromText), nowMs);
      compare("a load from a snapshot equals a load from the changes", describe(fromSnapshot, records), describe(fromChanges, records));
    }
    this.#unchecked.clear();
  }

  [Symbol.dispose](): void {
    this.#uninstall();
  }
}

function toText(record: QueueRecord): string {
  return JSON.stringify(QUEUE_RECORD.encode(record));
}

function fromText(text: string): QueueRecord {
  return QUEUE_RECORD.decode(JSON.parse(text));
}

function load(lookups: StreamLookups, records: readonly QueueRecord[], nowMs: number): QueueState {
  const state = new QueueState(lookups);
  for (const record of records) apply.call(state, record);
  state.finishLoad(nowMs);
  expectEqual("a loaded state has nothing to write", "hasChanges", state.hasChanges, false);
  return state;
}

function compare(law: string, actual: object, expected: object): void {
  for (const table of Object.keys(expected)) expectEqual(law, table, actual[table], expected[table]);
}

function byName<Row>(rows: Iterable<Row>, nameOf: (row: Row) => string, describeRow: (row: Row) => unknown): object {
  return Object.fromEntries(Array.from(rows, (row) => [nameOf(row), describeRow(row)]));
}

function positionOf({ streamId, offset }): string {
  return `${streamId}-${offset}`;
}

function findOriginal({ originals, duplicateLinks }: QueueState, row): unknown {
  if (row.kind === "id") return originals.hasOutput(row.digest, row.original);
  const [, segmentId, offset, timestampMs] = row.duplicateRef.split("-").map(Number);
  const duplicate = { segmentId, offset, timestampMs };
  return row.kind === "link" ? [duplicateLinks.find(duplicate), duplicateLinks.parentsOf(row.original)] : originals.of(duplicate);
}

function describeParked({ parkedIndex }: QueueState): object {
  const { size, sizeBytes, progress, usedPackCount, firstUsedPack } = parkedIndex;
  const packs = byName(
    parkedIndex.all(),
    ({ kind, origin }) => formatRef(kind, origin),
    ({ origin }) => origin.packOffset,
  );
  return { packs, size, sizeBytes, progress, usedPackCount, firstUsedPack };
}

function describeRerun(row): object {
  return { ...row, replaced: row.replaced.map((job) => formatRef("", job)) };
}

function describeRequest({ requester, leased, expired }): object {
  return { requester, leased: Array.from(leased, positionOf).sort(), expired: Array.from(expired, positionOf).sort() };
}

function describeDeferredJobs(block): object[] {
  return offsetsOf(block).map((offset) => {
    const bit = offset - block.base;
    const { key, priority } = Array.isArray(block.groups) ? block.groups[bit] : block.groups;
    return { key, priority, firstOrigin: block.firstOrigins?.[bit] };
  });
}

/** The part of the state that never changes without a write. Other rows expire silently, and a slow write prolongs leases and the rate. */
function describeWritten(state: QueueState): object {
  const { entries, schedules } = state;
  return {
    config: state.config,
    attempts: state.attempts,
    schedules: [Object.fromEntries(schedules.byName), Object.fromEntries(schedules.lastRuns), schedules.batch],
    cursors: Object.fromEntries(state.cursors),
    details: byName(entries.all(), positionOf, (entry) => state.details.of(entry)),
    keyLocks: byName(entries.keyLocks.all(), positionOf, (lock) => ({ ...lock, heapIndex: undefined })),
    blocks: byName(
      state.blocks.all(),
      ({ streamId, base }) => `${streamId}-${base}`,
      ({ mask, dueAtMs }) => [mask, dueAtMs],
    ),
    deferred: byName(
      state.deferred.all(),
      ({ streamId, base }) => `${streamId}-${base}`,
      (block) => [block.mask, block.sinceMs, describeDeferredJobs(block)],
    ),
    overrides: byName(state.overrides.all(), positionOf, ({ override }) => override),
    inlineStreams: byName(
      state.inlineStreams.all(),
      ({ name }) => name,
      (stream) => stream,
    ),
    parked: describeParked(state),
    reruns: [Array.from(state.reruns.all(), describeRerun), state.reruns.snapshotHead()],
    totals: { ...state.totals, rate: undefined },
    requests: byName(entries.requests.all(), ({ leaseId }) => String(leaseId), describeRequest),
    deliveries: byName(entries.all(), positionOf, ({ attempts, leaseId, sinceMs, traits }) => ({ attempts, leaseId, sinceMs, traits })),
  };
}

/** Reads all tables without their snapshots. A table that cannot be listed is asked for each row that `records` have. */
function describe(state: QueueState, records: readonly QueueRecord[]): object {
  const { entries, history, finished } = state;
  const rowsOf = (member: keyof QueueRecord) => records.flatMap((record) => record[member] ?? []);
  return {
    ...describeWritten(state),
    rate: state.totals.rate,
    entries: byName(entries.all(), positionOf, (entry) => toEntryRows([entry])[0]),
    keyOrder: byName(entries.all(), positionOf, ({ previous }) => previous && positionOf(previous)),
    keyWindows: rowsOf("keyWindows").map(({ key }) => [entries.keyWindows.allowanceOf(key), entries.keyWindows.pauses.get(key)]),
    ids: rowsOf("ids").map(({ digest }) => state.ids.windowOf(digest)),
    unfinishedIds: byName(
      state.unfinishedIds.all(),
      ({ position }) => positionOf(position),
      (row) => row,
    ),
    originals: rowsOf("originals").map((row) => findOriginal(state, row)),
    uniques: rowsOf("uniques").map(({ digest }) => state.uniques.originalAt(digest, 0)),
    ends: history.list(Number.POSITIVE_INFINITY, 1_000_000).jobs,
    purged: rowsOf("purged").map(({ segmentId, offset, sentFromMs }) => history.find({ segmentId, offset, timestampMs: sentFromMs })),
    losses: state.losses.all(),
    redrivenChildren: [...state.redrivenChildren.all()],
    finished: [finished.rows, finished.progress, finished.size > 0 && finished.nextBatchBoundary],
    summaries: rowsOf("summaries").map(({ name }) => finished.summaries.find(name)),
    packs: byName(
      state.packIndex.all(),
      (row) => `${row.ttlSeconds}-${row.segmentId}-${row.block}`,
      ({ offset }) => offset,
    ),
  };
}
