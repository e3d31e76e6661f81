import { expect, test } from "bun:test";
import { BufferPool, RELEASED_BYTE } from "../../src/lib/buffer-pool.ts";
import { KIB, MIB } from "../../src/lib/units.ts";

function borrowAndRelease(pool, ...sizes) {
  const loan = pool.openLoan();
  for (const size of sizes) loan.take(size);
  loan.release();
}

test("memory is reused only after its loan is released, and then by one loan", () => {
  const pool = new BufferPool(MIB);
  const first = pool.openLoan();
  const { buffer } = first.take(100 * KIB);
  expect(pool.openLoan().take(100 * KIB).buffer).not.toBe(buffer);
  first.release();
  first.release();
  const reused = pool.openLoan().take(99 * KIB);
  expect(reused.buffer).toBe(buffer);
  expect(reused.length).toBe(99 * KIB);
  expect(pool.openLoan().take(100 * KIB).buffer).not.toBe(buffer);
});

test("a small request does not get a much larger buffer", () => {
  const pool = new BufferPool(MIB);
  borrowAndRelease(pool, MIB);
  expect(pool.openLoan().take(128 * KIB).buffer.byteLength).toBe(128 * KIB);
});

test("memory whose write has failed is not reused, even if the loan is released", async () => {
  const pool = new BufferPool(MIB);
  const loan = pool.openLoan();
  await expect(loan.fill(128 * KIB, () => Promise.reject(new Error("timed out")))).rejects.toThrow("timed out");
  await loan.fill(64 * KIB, async () => {});
  loan.release();
  expect(pool.spareBytes).toBe(64 * KIB);
});

test("memory that is being written is not released", async () => {
  const pool = new BufferPool(MIB);
  const loan = pool.openLoan();
  void loan.fill(128 * KIB, () => new Promise(() => {}));
  loan.release();
  expect(pool.spareBytes).toBe(0);
});

test("with `fillsReleased`, released memory has the pattern, and its old views are empty", () => {
  const pool = new BufferPool(MIB, { fillsReleased: true });
  const loan = pool.openLoan();
  const bytes = loan.take(64 * KIB).fill(1);
  loan.release();
  expect(bytes.length).toBe(0);
  expect(pool.openLoan().take(64 * KIB)).toEqual(new Uint8Array(64 * KIB).fill(RELEASED_BYTE));
});

test("adopted memory is freed, and not pooled", () => {
  const pool = new BufferPool(MIB);
  const loan = pool.openLoan();
  const bytes = new Uint8Array(64 * KIB);
  loan.adopt(bytes);
  expect(loan.isEmpty).toBe(false);
  loan.release();
  expect([bytes.length, pool.spareBytes]).toEqual([0, 0]);
});

test("the spare memory stays within its limit, and only new memory is reported", () => {
  const allocated = [];
  const pool = new BufferPool(MIB, { onAllocated: (bytes) => allocated.push(bytes) });
  borrowAndRelease(pool, MIB / 2, MIB / 2, MIB / 2, 2 * MIB);
  borrowAndRelease(pool, MIB / 2);
  expect([pool.spareBytes, allocated.length]).toEqual([MIB, 4]);
  pool.resize(MIB / 2);
  expect(pool.spareBytes).toBe(MIB / 2);
});

test("a sweep frees what has not been needed since the previous one", () => {
  const pool = new BufferPool(MIB);
  borrowAndRelease(pool, MIB / 4, MIB / 4, MIB / 4);
  pool.sweep();
  expect(pool.spareBytes).toBe(0.75 * MIB);
  borrowAndRelease(pool, MIB / 4);
  pool.sweep();
  expect(pool.spareBytes).toBe(MIB / 4);
  pool.sweep();
  expect(pool.spareBytes).toBe(0);
});
