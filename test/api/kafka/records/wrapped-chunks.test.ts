import { expect, test } from "bun:test";
import { chunksOfWrapped } from "../../../../src/api/kafka/records/wrapped-chunks.ts";
import { BufferPool } from "../../../../src/lib/buffer-pool.ts";
import { MIB } from "../../../../src/lib/units.ts";

const textOf = (bytes) => Buffer.from(bytes).toString();

/** Each word is a Kafka batch, the dots are what surrounds it in a block, and a bar separates blocks. */
function store(text, memory = new Uint8Array(text.length)) {
  memory.set(Buffer.from(text));
  return [...text.matchAll(/[^|]+/g)].flatMap(({ 0: block, index: blockAt }) => {
    const bytes = memory.subarray(blockAt, blockAt + block.length);
    return [...block.matchAll(/\w+/g)].map(({ 0: word, index }) => ({ bytes, bodiesStart: index, end: index + word.length }));
  });
}

test("batches are moved together in each buffer of their loan, and cached ones are left untouched", () => {
  const loan = new BufferPool(MIB).openLoan();
  const borrow = (text) => store(text, loan.take(text.length));
  const cached = store("..aa..b.");
  const batches = [...cached, ...borrow("..ccc..d.|..eeee."), ...borrow("..f.|..gg."), ...store("..h.")];
  const { pooledBytes } = loan;
  expect(chunksOfWrapped(batches, loan).map(textOf)).toEqual(["aa", "b", "cccdeeee", "fgg", "h"]);
  expect(textOf(cached[0].bytes)).toBe("..aa..b.");
  expect(loan.pooledBytes).toBe(pooledBytes);
});

test("a new loan gets a copy, which outlasts the page's memory", () => {
  const pool = new BufferPool(MIB, { fillsReleased: true });
  const pageLoan = pool.openLoan();
  const text = "..aa..b.|..ccc.";
  const chunks = chunksOfWrapped(store(text, pageLoan.take(text.length)), pool.openLoan());
  pageLoan.release();
  expect(chunks.map(textOf)).toEqual(["aabccc"]);
});
