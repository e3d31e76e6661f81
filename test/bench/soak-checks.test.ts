/** The soak's checks must notice what they are for. */
import { expect, test } from "bun:test";
import { Ledger } from "../../bench/soak/ledger.ts";
import { trendOf } from "../../bench/soak/measures.ts";

const HOUR_MS = 3_600_000;

function makeLedger() {
  const problems = [];
  return { problems, ledger: new Ledger("records", (problem) => problems.push(problem)) };
}

test("a record may be seen before its acknowledgement, and be delivered again", async () => {
  const { ledger, problems } = makeLedger();
  ledger.see(0, "first place", "key");
  ledger.acknowledge(0);
  ledger.see(0, "first place", "key");
  expect([await ledger.settle(), problems]).toEqual(["1 records", []]);
});

test("a lost record fails the run, and so does a load that got nothing acknowledged", async () => {
  const { ledger } = makeLedger();
  await expect(ledger.settle(0)).rejects.toThrow("no records were acknowledged");
  ledger.acknowledge(7);
  await expect(ledger.settle(0)).rejects.toThrow("1 more records are seen, such as 7");
});

test("a record that is stored twice or out of order is a problem", () => {
  const { ledger, problems } = makeLedger();
  ledger.see(2, "a", "key");
  ledger.see(2, "b", "key");
  ledger.see(1, "c", "key");
  expect(problems).toEqual(["records: number 2 is both at a and at b", "records: number 1 follows number 2 of the key key"]);
});

test("a second read must have each recent record once", async () => {
  const { ledger, problems } = makeLedger();
  ledger.see(1, "a");
  ledger.see(2, "b");
  await ledger.compareWith([2, 2], HOUR_MS);
  expect(problems).toEqual(["records: a second read has number 2 twice", "records: a second read lacks 1, such as number 1"]);
});

test("a measure may fill up and swing, but not keep growing", () => {
  const minutes = Array.from({ length: 120 }, (_, minute) => minute);
  expect(trendOf(minutes.map((minute) => Math.min(minute, 30) + (minute % 10))).isLevel).toBe(true);
  expect(trendOf(minutes.map((minute) => 200 + minute)).isLevel).toBe(false);
});
