import { expect, test } from "bun:test";
import { DeliveryCheck } from "./delivery-check.ts";

const batch = (...numbers: number[]) => ({ unit: "/u", delivered: numbers.map((seq) => ({ seq, key: "k", body: String(seq) })) });

test("an uncommitted record may repeat, but a committed one may not, and none may be skipped", () => {
  const check = new DeliveryCheck("");
  for (const entry of [batch(0, 1), { committed: { "/u": { position: 1 } } }, batch(1, 2)]) check.accept(entry);
  expect([check.deliveredCount, check.repeatCount, check.problems]).toEqual([3, 1, []]);
  expect([3, 4].map((count) => check.hasAll(new Map([["k", count]])))).toEqual([true, false]);
  check.accept(batch(0, 4));
  expect(check.problems).toEqual(["/u: record 0 was delivered after its commit", "/u: key k got record 4 before record 3"]);
});
