import { expect, test } from "bun:test";
import { assignUnits } from "../../../src/services/groups/assign.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const range = (count: number, from = 0) => Array.from({ length: count }, (_, at) => from + at);
const membersOf = (ids: readonly string[]) => ids.map((memberId) => ({ memberId, subscription: ["/t"] }));
const countsOf = (assigned: ReadonlyMap<number, string>, ids: readonly string[]) =>
  ids.map((id) => [...assigned.values()].filter((one) => one === id).length);

test("as members come and go, shares differ by at most one, and only the units that must move do", () => {
  const random = new SeededRandom(1);
  for (const unitCount of [0, 1, 7, 64]) {
    const units = new Map([["/t", range(unitCount)]]);
    let ids = ["first"];
    let before = assignUnits(membersOf(ids), units, new Map());
    for (let step = 0; step < 200; step++) {
      const gone = ids.length > 1 && random.fraction() < 0.48 ? random.pick(ids) : null;
      ids = gone === null ? [...ids, `m${step}`] : ids.filter((id) => id !== gone);
      const after = assignUnits(membersOf(ids), units, before);
      const counts = countsOf(after, ids);
      expect([after.size, Math.max(...counts) - Math.min(...counts) <= 1]).toEqual([unitCount, true]);
      const movedCount = range(unitCount).filter((unit) => before.get(unit) !== after.get(unit)).length;
      expect(movedCount).toBe(gone === null ? Math.floor(unitCount / ids.length) : (countsOf(before, [gone])[0] ?? 0));
      before = after;
    }
  }
});

test("a unit goes only to a subscriber, and the others make up for that", () => {
  const members = [
    { memberId: "both", subscription: ["/a", "/b"] },
    { memberId: "one", subscription: ["/a"] },
  ];
  const units = new Map(Object.entries({ "/a": [1, 2], "/b": [3, 4], "/unwanted": [5] }));
  expect(Object.fromEntries(assignUnits(members, units, new Map([[3, "one"]])))).toEqual({ 1: "one", 2: "one", 3: "both", 4: "both" });
});
