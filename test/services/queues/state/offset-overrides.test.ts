import { expect, spyOn, test } from "bun:test";
import { OffsetOverrides } from "../../../../src/services/queues/state/entries/offset-overrides.ts";

test("clearing a short range does not search all overrides, and a long one removes the rest", () => {
  const overrides = new OffsetOverrides();
  for (const offset of [9, 2, 3, 5, 7]) overrides.put({ streamId: 1, offset, override: "skip" });
  const offsets = () => Array.from(overrides.all(), ({ offset }) => offset);
  using search = spyOn(overrides.of(1), "keys");
  overrides.clear(1, 3, 3);
  overrides.clear(1, 3, 7);
  expect(offsets()).toEqual([9, 2, 7]);
  expect(search).not.toHaveBeenCalled();
  overrides.clear(1, 3, Number.POSITIVE_INFINITY);
  expect(offsets()).toEqual([2]);
});
