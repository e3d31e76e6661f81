import { describe, expect, test } from "bun:test";
import { OBJECT_READS_MAX } from "../../../src/engine/read/limits.ts";
import type { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { findStreamObjects, INSPECTED_OBJECTS_MAX } from "../../../src/engine/read/stream-objects.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import { codeOf } from "../../support/code-of.ts";

/** Fakes `count` live objects, newest first. The one at `holderAt` has the stream's tail state. */
function fakeObjects(count: number, holderAt: number, atTail: readonly number[] = []) {
  const entries = Array.from({ length: count }, (_, objectId) => ({ objectId }) as ObjectEntry);
  const inspected: number[] = [];
  const view = {
    liveObjectsOf: () => entries,
    liveObjectsAtTailOf: () => atTail.map((at) => entries[at]),
    object: (objectId: number) => entries[objectId] ?? null,
  } as unknown as View;
  const readers = {
    async readTailState({ objectId }: ObjectEntry) {
      inspected.push(objectId);
      return objectId === holderAt ? { ...emptyTailState(7), changeNumber: 7 } : null;
    },
    readBatches: async () => [],
  } as unknown as ObjectReader;
  return { inspected, find: () => findStreamObjects({ view, catchUp: async () => {} }, readers, 1, 1) };
}

test("a search stops after the first group of objects that gives enough results", async () => {
  const { inspected, find } = fakeObjects(1000, 3);
  const { tail, objects: holdings, coveringCount, isComplete } = await find();
  expect([tail?.nextOffset, holdings.length, coveringCount, isComplete]).toEqual([7, 1, 1000, false]);
  expect(inspected.length).toBe(OBJECT_READS_MAX);
});

test("a search for a stream that is in no object reads a bounded number and is marked incomplete", async () => {
  const { inspected, find } = fakeObjects(1000, -1);
  expect(await find()).toEqual({ tail: null, objects: [], coveringCount: 1000, isComplete: false });
  expect(inspected.length).toBe(INSPECTED_OBJECTS_MAX);
});

test("a search finds the tail state in an object that sorts after many others", async () => {
  const { tail, coveringCount } = await fakeObjects(1000, 900, [900]).find();
  expect([tail?.nextOffset, coveringCount]).toEqual([7, 1000]);
});

test("a search reads every object if there are only a few", async () => {
  const { inspected, find } = fakeObjects(40, -1);
  expect((await find()).isComplete).toBe(true);
  expect(inspected.length).toBe(40);
});

describe("a missing object", () => {
  /** Searches for a stream whose tail moves to another object up to `movesMax` times. `isLearned`: a catch-up shows the move. */
  function moving(movesMax: number, isLearned: boolean) {
    let moves = 0;
    let known = 0;
    const entry = (objectId: number) => ({ objectId, state: "live" }) as ObjectEntry;
    const view = {
      liveObjectsOf: () => [entry(known)],
      liveObjectsAtTailOf: () => [],
      object: (objectId: number) => (objectId === known ? entry(objectId) : null),
    } as unknown as View;
    const readers = {
      describe: ({ objectId }: ObjectEntry) => `data object ${objectId}`,
      async readTailState({ objectId }: ObjectEntry) {
        if (moves < movesMax) moves += 1;
        return objectId === moves ? { ...emptyTailState(7), changeNumber: 7 } : "object_missing";
      },
      readBatches: async () => [],
    } as unknown as ObjectReader;
    const catchUp = async () => {
      if (isLearned) known = moves;
    };
    return findStreamObjects({ view, catchUp }, readers, 1, 1);
  }

  test("restarts the search if the newest view shows that it was replaced", async () => {
    for (const movesMax of [0, 1, 2]) expect((await moving(movesMax, true)).tail?.nextOffset).toBe(7);
  });

  test("fails the search with a retryable error if objects keep being replaced", async () => {
    expect(await codeOf(() => moving(100, true))).toBe("unavailable");
  });

  test("is reported as corrupt if it is still live in the newest view", async () => {
    expect(await codeOf(() => moving(1, false))).toBe("corrupt");
  });
});
