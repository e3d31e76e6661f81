import { expect, test } from "bun:test";
import { type DeleteAttempt, GC_DELAY_MS, type GcPlanInput, LATE_WRITE_MS, planGc } from "../../../src/engine/gc/plan.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";

const NOW_MS = 1_800_000_000_000;
const FRESH_MS = GC_DELAY_MS;

function destroyed(objectId: number, destroyedIndex: number, ageMs = LATE_WRITE_MS): ObjectEntry {
  return {
    objectId,
    random: "0".repeat(16),
    state: "destroyed",
    preparedBy: { nodeId: 1, nodeEpoch: 1 },
    preparedUntilMs: 0,
    summary: null,
    liveIndex: null,
    destroyedIndex,
    destroyedAtMs: NOW_MS - ageMs,
  };
}

function plan(entries: readonly ObjectEntry[], changes: Partial<GcPlanInput> = {}) {
  const input = { destroyed: entries, appliedByAll: 100, databaseNowMs: NOW_MS, monotonicMs: 5000, attempts: new Map(), keysMax: 1000 };
  const { objects, finalIds, index } = planGc({ ...input, ...changes });
  return { ids: objects.map(({ objectId }) => objectId), last: [...finalIds], index };
}

function tried(changes: Partial<DeleteAttempt>): DeleteAttempt {
  return { isDeletedOnce: false, failures: 0, notBeforeMs: 0, ...changes };
}

test("an object is deleted a minute after it is destroyed, and finally once no late write can bring it back", () => {
  expect(plan([destroyed(1, 5, GC_DELAY_MS - 1)])).toEqual({ ids: [], last: [], index: 0 });
  expect(plan([destroyed(1, 5, GC_DELAY_MS)])).toEqual({ ids: [1], last: [], index: 5 });
  expect(plan([destroyed(1, 5, LATE_WRITE_MS - 1)])).toEqual({ ids: [1], last: [], index: 5 });
  expect(plan([destroyed(1, 5, LATE_WRITE_MS)])).toEqual({ ids: [1], last: [1], index: 5 });
});

test("an object that was deleted once is not deleted again until its final delete is due", () => {
  const attempts = new Map([[1, tried({ isDeletedOnce: true })]]);
  expect(plan([destroyed(1, 5, FRESH_MS)], { attempts }).ids).toEqual([]);
  expect(plan([destroyed(1, 5)], { attempts })).toEqual({ ids: [1], last: [1], index: 5 });
});

test("an object is not deleted until every live node has applied its destruction", () => {
  const entries = [destroyed(1, 5), destroyed(2, 6), destroyed(3, 7)];
  expect(plan(entries, { appliedByAll: 6 })).toEqual({ ids: [1, 2], last: [1, 2], index: 6 });
  expect(plan(entries, { appliedByAll: 4 }).ids).toEqual([]);
  expect(plan(entries, { appliedByAll: 0 }).ids).toEqual([]);
});

test("an object whose delete failed waits for its backoff without blocking others", () => {
  const attempts = new Map([[1, tried({ failures: 3, notBeforeMs: 5001 })]]);
  expect(plan([destroyed(1, 5), destroyed(2, 6)], { attempts }).ids).toEqual([2]);
  expect(plan([destroyed(1, 5), destroyed(2, 6)], { attempts, monotonicMs: 5001 }).ids).toEqual([1, 2]);
});

test("a backward step of the database's clock delays deletes", () => {
  expect(plan([destroyed(1, 5)], { databaseNowMs: NOW_MS - LATE_WRITE_MS }).ids).toEqual([]);
});

test("an object destroyed while the database's clock was far ahead is deleted but stays listed for late writes", () => {
  expect(plan([destroyed(1, 5, 1 - GC_DELAY_MS)]).ids).toEqual([]);
  const ahead = [destroyed(1, 5, -365 * 86_400_000)];
  expect(plan(ahead)).toEqual({ ids: [1], last: [], index: 5 });
  expect(plan(ahead, { attempts: new Map([[1, tried({ isDeletedOnce: true })]]) }).ids).toEqual([]);
});

test("an object that is not destroyed is never chosen, even if it is in the input", () => {
  const alive = [
    { ...destroyed(1, 5), state: "live" as const },
    { ...destroyed(2, 5), state: "prepared" as const },
    { ...destroyed(3, 5), destroyedIndex: null },
    { ...destroyed(4, 5), destroyedAtMs: null },
  ];
  expect(plan(alive).ids).toEqual([]);
});

test("a batch is limited to the keys of one delete request, oldest first", () => {
  const entries = Array.from({ length: 10 }, (_, at) => destroyed(at + 1, at + 1));
  expect(plan(entries, { keysMax: 3 })).toEqual({ ids: [1, 2, 3], last: [1, 2, 3], index: 3 });
});
