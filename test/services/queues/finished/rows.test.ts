/** The rows of finished jobs: their stored form, and their bounds. */
import { expect, test } from "bun:test";
import { encodeStateRecord } from "../../../../src/services/coordination/state-log.ts";
import { ingestedJobs } from "../../../../src/services/queues/core/endings/ending-job.ts";
import { endEntry, endJobs, endUnread } from "../../../../src/services/queues/core/endings/endings.ts";
import { newSettings } from "../../../../src/services/queues/definitions/settings.ts";
import { Entry } from "../../../../src/services/queues/state/entries/entry.ts";
import type { QueueRecord } from "../../../../src/services/queues/state/format/record.ts";
import { QUEUE_RECORD, QUEUE_RECORD_VERSION } from "../../../../src/services/queues/state/format/record-format.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { lookupsOfSegment } from "../stream-lookups.ts";
import { takeChangesOf } from "../table-changes.ts";

const STREAM = 7;
const GOLDEN =
  '{"version":10,"finished":[[2000000,"taken",[7,3,3,3,2,0],["succeeded",2000,1000,1,"busy","bill"],[2,3,900],null],' +
  '[2000003,"taken",[7,6,1,1,0,0],["duplicate",2001,0,0,null,null],[2,6,901],[2,3,900]],' +
  '[2000004,"counted",[7,0,1,0,0,4],["lost",2002,0,0,null,null],null,null],' +
  '[2000005,"unread",[7,11,9,9,0,0],["purged",2003,0,0,null,null],null,null]],' +
  '"finishedProgress":[2000001,2000004,3],"finishedStops":[2000010]}';

const textOf = (record: QueueRecord) => Buffer.from(encodeStateRecord(QUEUE_RECORD_VERSION, QUEUE_RECORD.encode(record))).toString();

function load(texts: Iterable<string> = [], finishedJobs: string | null = "/finished"): QueueState {
  const state = new QueueState(lookupsOfSegment(2));
  const settings = newSettings("/jobs", true, { finishedJobs, keepFinishedMs: 0 });
  state.apply({ config: { settings, hasCreatedSource: true, createdAtMs: 0, updatedAtMs: 0 } });
  for (const text of texts) state.apply(QUEUE_RECORD.decode(JSON.parse(text)));
  state.finishLoad(0);
  return state;
}

function succeed(state: QueueState, offset: number, error: string): void {
  const entry = Object.assign(new Entry(STREAM, offset, 900, 0), { sentAtMs: 900 });
  state.entries.add(entry, "waiting", 1000);
  state.entries.reserve({ max: 1 });
  state.entries.lease(entry, 5, 1000, 30_000);
  state.details.set(entry, { error, attemptsMax: null, failedStep: "bill" });
  endEntry(state, entry, "succeeded", 2000);
}

test("each kind of row is written as the golden text, and survives a load and a snapshot", () => {
  const state = load();
  for (const offset of [3, 5]) succeed(state, offset, "busy");
  const origins = { origin: { segmentId: 2, offset: 6, timestampMs: 901 }, duplicateOf: { segmentId: 2, offset: 3, timestampMs: 900 } };
  const duplicate = { position: null, recordAt: { streamId: STREAM, offset: 6 }, attempts: 0, hasOutput: false, ids: null, ...origins };
  endJobs(state, [duplicate], "duplicate", 2001);
  endUnread(state, { streamId: STREAM, from: 7, to: 11 }, "lost", 2002);
  endUnread(state, { streamId: STREAM, from: 11, to: 20 }, "purged", 2003);
  state.finished.removeBelow(2_000_001);
  state.finished.beginBatch(2_000_004, 3);
  state.finished.addBatchBoundaries([2_000_010]);
  expect(textOf(takeChangesOf(state.finished))).toBe(GOLDEN);
  const snapshot = load([GOLDEN]).snapshot(() => 0);
  const { finished } = load(snapshot.map(textOf));
  expect([finished.rows, finished.progress]).toEqual([state.finished.rows, state.finished.progress]);
  expect([finished.nextBatchBoundary, finished.nextSequence, finished.firstNeededOffset(STREAM)]).toEqual([2_000_010, 2_000_014, 4]);
});

test("summaries and the first origin of a moved job survive a snapshot, and go with their endings", () => {
  const moved = '{"version":10,"finished":[[5,"taken",[7,3,1,0,0,0],["lost",2000,0,0,null,null],[2,3,900],null,[2,1,800]]]}';
  const summaries = '{"version":10,"summaries":[["steps 1-2-1-800",6,"{}"],["steps 1-2-2-800",6,null]]}';
  const snapshotOf = (state: QueueState) =>
    Array.from(
      state.snapshot(() => 0),
      textOf,
    ).slice(1);
  expect(snapshotOf(load([moved, summaries]))).toEqual([moved, summaries]);
  expect(snapshotOf(load([moved, summaries, '{"version":10,"finishedProgress":[6,6,1]}']))).toEqual([]);
});

test("a snapshot keeps the progress of a queue that a restore has taken back to before its first batch", () => {
  const state = load();
  succeed(state, 3, "busy");
  const { finished } = state;
  const storedRows = [...finished.rows];
  finished.beginBatch(finished.nextSequence, 2);
  finished.removeBelow(finished.nextSequence);
  finished.rewind(0, storedRows, []);
  const loaded = load(state.snapshot(() => 0).map(textOf)).finished;
  expect(loaded.progress).toEqual({ from: 0, to: 0, partitionCount: 2 });
  expect(loaded.rows).toEqual(storedRows);
});

test("the row of an erased job says so, also if its result has made it succeed, and after a load", () => {
  const state = load();
  const jobAt = (offset) => {
    const origin = { segmentId: 2, offset, timestampMs: 900 };
    return { position: { streamId: STREAM, offset }, origin, attempts: 1, hasOutput: false, ids: null };
  };
  endJobs(state, [jobAt(0), { ...jobAt(1), isErased: true }], "succeeded", 2000);
  const loaded = load([textOf(state.takeChange(0))]);
  expect(loaded.finished.rows.map(({ offset, isErased }) => [offset, isErased])).toEqual([
    [0, undefined],
    [1, true],
  ]);
});

test("only a queue with the setting stores anything about it", () => {
  const state = load([], null);
  succeed(state, 3, "busy");
  expect([state.takeChange(0), ...state.snapshot(() => 0)].map(textOf).join()).not.toMatch(/"finished(Progress)?":/);
});

test("a purge of scattered delayed jobs makes no more rows than they had blocks", () => {
  const state = load();
  for (let offset = 0; offset < 320; offset += 2) state.blocks.add(STREAM, offset, 9000);
  const jobs = ingestedJobs(state, STREAM, () => true);
  endJobs(state, jobs, "purged", 2000);
  expect(state.finished.size).toBe(10);
});

test("errors are shortened only while very many wait", () => {
  const state = load();
  for (let offset = 0; offset <= 4000; offset++) succeed(state, offset, String(offset).padEnd(1000));
  state.finished.removeBelow(state.finished.nextSequence - 2);
  succeed(state, 5000, "".padEnd(1000));
  expect(state.finished.rows.map(({ error }) => error?.length)).toEqual([1000, 100, 1000]);
});
