import { describe, expect, test } from "bun:test";
import { Ledger } from "./ledger.ts";
import { ReadCheck } from "./read-check.ts";

/** Checks a read of these records of a key that has three. */
function check(numbers: readonly number[], isOrdered: boolean): void {
  const ledger = new Ledger();
  ledger.acknowledge([ledger.next("a"), ledger.next("a"), ledger.next("a")]);
  const read = new ReadCheck(ledger, isOrdered);
  read.accept(numbers.map((number) => ({ key: "a", body: String(number) })));
  read.requireAll(ledger.snapshot());
}

describe("ReadCheck", () => {
  test.each([true, false])("rejects lost, doubled and invented records (ordered: %p)", (isOrdered) => {
    expect(() => check([0, 1, 2], isOrdered)).not.toThrow();
    expect(() => check([0, 1], isOrdered)).toThrow("without record 2");
    expect(() => check([0, 1, 1, 2], isOrdered)).toThrow("read twice");
    expect(() => check([0, 1, 2, 3], isOrdered)).toThrow("never written");
  });

  test("accepts another order only if the topic is not ordered", () => {
    expect(() => check([0, 2, 1], true)).toThrow("read before record 1");
    expect(() => check([0, 2, 1], false)).not.toThrow();
    expect(() => check([2, 2], false)).toThrow("read twice");
  });
});
