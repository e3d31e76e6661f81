import { expect, test } from "bun:test";
import { budgetsFor } from "../../../src/domain/memory/memory-budgets.ts";
import { ResponseBudget } from "../../../src/domain/memory/response-budget.ts";
import { MIB } from "../../../src/lib/units.ts";

const SIZES = [MIB, 2 * MIB, 2 * MIB + 1, 4 * MIB + 1, 8 * MIB, 12 * MIB];
const budgetOf8Mib = () => new ResponseBudget({ pendingRequests: 10_000 }, budgetsFor(256 * MIB));

test.each([
  ["no token", null],
  ["the same stored token", { heldPerFree: 3, parent: null }],
  ["the same signed token", { heldPerFree: 1, parent: { heldPerFree: 3, parent: null } }],
])("one stalled response of any size keeps out no other response with %s", (_, holder) => {
  for (const stalledBytes of SIZES) {
    const budget = budgetOf8Mib().heldBy(holder);
    budget.reserve(stalledBytes);
    for (const bytes of SIZES) expect(() => budget.reserve(bytes)?.(), `${bytes} beside ${stalledBytes}`).not.toThrow();
  }
});

test("a stalled response that began second leaves the others exactly the budget, once the first has been sent", () => {
  const budget = budgetOf8Mib();
  const releaseFirst = budget.reserve(8 * MIB);
  const releaseStalled = budget.reserve(8 * MIB);
  expect(() => budget.check(MIB)).toThrow("slow clients");
  releaseFirst?.();
  releaseFirst?.();
  for (let count = 0; count < 8; count++) budget.reserve(MIB);
  expect(() => budget.check(MIB)).toThrow("slow clients");
  releaseStalled?.();
  for (const bytes of SIZES) expect(() => budget.check(bytes)).toThrow("slow clients");
});

test("a thousand requests get few different page sizes, and keep a size that is within their share", () => {
  const budgets = Array.from({ length: 1000 }, (_, pendingRequests) => new ResponseBudget({ pendingRequests }));
  const sizesFor = (wantedBytes: number) => [...new Set(budgets.map((budget) => budget.fitPage(wantedBytes)))];
  expect(sizesFor(MIB)).toEqual([MIB, MIB / 2, MIB / 4]);
  expect(sizesFor(265_000)).toEqual([265_000]);
});
