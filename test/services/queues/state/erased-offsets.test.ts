import { describe, expect, test } from "bun:test";
import { OffsetOverrides, OVERRIDES_MAX } from "../../../../src/services/queues/state/entries/offset-overrides.ts";

function loadedFrom(records) {
  const overrides = new OffsetOverrides();
  for (const record of records) overrides.apply(JSON.parse(JSON.stringify(record)));
  overrides.finishLoad();
  return overrides;
}

describe("the overrides of erased records", () => {
  test("do not count against the limit, and are stored in less than a byte each", () => {
    const overrides = new OffsetOverrides();
    for (let offset = 1; offset <= OVERRIDES_MAX + 1; offset++) overrides.skipErased(7, offset);
    expect(overrides.isFull(7)).toBe(false);
    expect(overrides.countLeft(7, 0, OVERRIDES_MAX + 3)).toBe(2);
    expect(JSON.stringify([...overrides.snapshot()]).length).toBeLessThan(OVERRIDES_MAX);
  });

  test("act as skips, in memory and after a load of the changes or of a snapshot", () => {
    const overrides = new OffsetOverrides();
    const records = [];
    const store = () => overrides.takeChanges(records[records.push({}) - 1]);
    overrides.put({ streamId: 7, offset: 31, override: "now" });
    overrides.put({ streamId: 7, offset: 33, override: "skip" });
    for (const offset of [0, 28, 29, 30, 31, 59, 2 ** 40]) overrides.skipErased(7, offset);
    store();
    overrides.clear(7, 0, 29);
    store();
    for (const each of [overrides, loadedFrom(records), loadedFrom(overrides.snapshot())]) {
      expect([28, 29, 31, 32, 33].map((offset) => each.of(7).get(offset))).toEqual([undefined, "skip", "skip", undefined, "skip"]);
      expect([each.countLeft(7, 0, 60), each.countLeft(7, 30, 59)]).toEqual([55, 26]);
      expect(each.rangesLeft(7, 27, 35).flatMap(({ offset, count }) => [offset, count])).toEqual([27, 2, 32, 1, 34, 1]);
      expect([...each.ends()]).toEqual([[7, 2 ** 40 + 1]]);
      expect(each.hasChanges).toBe(false);
    }
    overrides.clear(7, 0, Number.POSITIVE_INFINITY);
    store();
    expect([overrides.of(7), loadedFrom(records).of(7)]).toEqual([undefined, undefined]);
  });
});
