import { expect, test } from "bun:test";
import { assignUnits } from "../../../src/services/groups/core/assign.ts";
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

test("with zones, shares stay even, no unit is read across zones if even shares allow that, and the result is stable", () => {
  const random = new SeededRandom(2);
  const names = ["a", "b", "c"];
  let before = new Map<number, string>();
  for (let step = 0; step < 1000; step++) {
    const ids = range(1 + random.below(8)).map(String);
    const members = membersOf(ids).map((member) => ({ ...member, zone: names[random.below(4)] }));
    const zones = new Map(range(random.below(30)).map((unit) => [unit, random.pick(names)]));
    const units = new Map([["/t", [...zones.keys()]]]);
    const after = assignUnits(members, units, before, zones);
    const counts = countsOf(after, ids);
    expect([after.size, Math.max(...counts) - Math.min(...counts) <= 1]).toEqual([zones.size, true]);

    const localMax = (share: number): number =>
      names.reduce(
        (sum, name) => sum + Math.min(countsOf(zones, [name])[0] ?? 0, share * members.filter(({ zone }) => zone === name).length),
        0,
      );
    const share = Math.floor(zones.size / ids.length);
    const local = [...after].filter(([unit, id]) => members[Number(id)]?.zone === zones.get(unit));
    const canAllBeLocal = localMax(share + 1) === zones.size && localMax(share) === share * ids.length;
    expect(local.length).toBeGreaterThanOrEqual(canAllBeLocal ? zones.size : localMax(share));
    expect(assignUnits(members, units, after, zones)).toEqual(after);
    before = after;
  }
});

test("a unit stays in another zone if the exchange would give a member a unit that it has not subscribed to", () => {
  const members = [
    { memberId: "both", subscription: ["/a", "/b"], zone: "east" },
    { memberId: "one", subscription: ["/a"], zone: "west" },
  ];
  const units = new Map(Object.entries({ "/a": [0], "/b": [1] }));
  expect(Object.fromEntries(assignUnits(members, units, new Map(), new Map(["east", "west"].entries())))).toEqual({ 0: "one", 1: "both" });
});
