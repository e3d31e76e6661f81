import { expect, test } from "bun:test";
import { describeMissing, Ledger } from "./ledger.ts";

test("neither a repeat nor an unacknowledged record makes up for a lost one", () => {
  const ledger = new Ledger("jobs", 20);
  ledger.allocate(3);
  ledger.acknowledge([0, 1]);
  for (const index of [0, 0, 2]) ledger.noteReturned(index);
  expect(ledger.missingCount).toBe(1);
  expect(describeMissing([ledger])).toHaveLength(1);
});

test("a record may come back before its send is acknowledged", () => {
  const ledger = new Ledger("jobs", 20);
  const indexes = ledger.allocate(1);
  ledger.noteReturned(0);
  ledger.acknowledge(indexes);
  expect(describeMissing([ledger])).toEqual([]);
});

test("a body that is cut, was never sent, or belongs elsewhere is rejected", () => {
  const ledger = new Ledger("jobs", 20);
  ledger.allocate(1);
  expect(ledger.indexOf(ledger.bodyOf(0))).toBe(0);
  for (const body of [ledger.bodyOf(0).slice(0, -1), ledger.bodyOf(1), new Ledger("others", 20).bodyOf(0)]) {
    expect(() => ledger.indexOf(body)).toThrow("was not sent to it");
  }
});
