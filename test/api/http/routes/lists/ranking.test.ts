import { expect, test } from "bun:test";
import { Ranking, type SortValue } from "../../../../../src/api/http/routes/lists/ranking.ts";

/** Ranks the indexes of `values` for a page of two, with at most this many rounds of checks. */
function firstPage(values: readonly SortValue[], bounds: readonly number[], isDescending: boolean, roundsMax = 10) {
  const estimates = bounds.map((atMost) => ({ atMost }));
  const ranking = new Ranking([...values.keys()], estimates, isDescending);
  const checked: number[] = [];
  for (let round = 0; round < roundsMax; round++) {
    const unchecked = ranking.findUnchecked(2);
    checked.push(...unchecked);
    ranking.setValues(unchecked.map((item) => [item, values[item] ?? null]));
  }
  return { ...ranking.page(0, 2), checked: checked.sort(), failedCount: ranking.failedCount };
}

test("a ranking checks items until no bound can beat the page, even if the largest bound is far too high", () => {
  expect(firstPage([0, 1, 0, 5, 7], [0, 1, 90, 5, 8], true)).toMatchObject({ items: [4, 3], uncheckedCount: 0, checked: [2, 3, 4] });
});

test("an ascending ranking needs no check of the items whose bound is zero", () => {
  expect(firstPage([3, 0, 0, 4], [3, 0, 0, 4], false)).toMatchObject({ items: [1, 2], uncheckedCount: 0, checked: [0] });
});

test("a ranking that runs out of time counts the items that may belong on the page", () => {
  expect(firstPage([1, 3, 2, 9, 8], [], true, 1)).toMatchObject({ items: [1, 0], uncheckedCount: 3, checked: [0, 1] });
});

test("a value that cannot be read comes last in both directions", () => {
  expect(firstPage([null, "b", "a"], [], true)).toMatchObject({ items: [1, 2], failedCount: 1 });
  expect(firstPage([null, "b", "a"], [], false)).toMatchObject({ items: [2, 1], failedCount: 1 });
});
