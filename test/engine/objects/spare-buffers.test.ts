import { expect, test } from "bun:test";
import { SpareBuffers } from "../../../src/engine/objects/spare-buffers.ts";
import { MIB } from "../../../src/lib/units.ts";

test("reuses the buffers of all objects that were stored side by side, and gives each out once", () => {
  const spares = new SpareBuffers();
  const first = [8, 8, 8].map((mib) => spares.allocate(mib * MIB));
  for (const buffer of first) spares.keep(buffer);
  const second = [9, 7, 8, 8].map((mib) => spares.allocate(mib * MIB));
  expect(second.map((buffer) => first.indexOf(buffer))).toEqual([0, 1, 2, -1]);
});

test("gives out the smallest buffer that fits", () => {
  const spares = new SpareBuffers();
  const buffers = [48, 1, 8].map((mib) => spares.allocate(mib * MIB));
  for (const buffer of buffers) spares.keep(buffer);
  expect(buffers.indexOf(spares.allocate(4 * MIB))).toBe(2);
  expect(buffers.indexOf(spares.allocate(4 * MIB))).toBe(0);
});

test("frees the oldest buffers beyond its limit, and all of them when asked", () => {
  const spares = new SpareBuffers();
  const buffers = [32, 32, 32].map((mib) => spares.allocate(mib * MIB));
  for (const buffer of buffers) spares.keep(buffer);
  expect(buffers.map(({ length }) => length / MIB)).toEqual([0, 40, 40]);
  spares.free();
  expect(buffers.map(({ length }) => length)).toEqual([0, 0, 0]);
});

test("frees spares to make room for a buffer that none of them can serve", () => {
  const spares = new SpareBuffers();
  const small = spares.allocate(32 * MIB);
  spares.keep(small);
  expect(spares.allocate(64 * MIB).length).toBeGreaterThanOrEqual(64 * MIB);
  expect(small).toHaveLength(0);
});
