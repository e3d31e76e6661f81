import { expect, test } from "bun:test";
import { FrameSplitter } from "../../../../src/api/kafka/wire/frame-splitter.ts";
import { rejectionOf } from "../support/rejection.ts";

test("frames within a chunk are not copied", () => {
  const splitter = new FrameSplitter(10);
  const chunk = Uint8Array.of(0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0);
  splitter.push(chunk);
  expect(splitter.next()?.buffer).toBe(chunk.buffer);
  expect(splitter.next()).toEqual(new Uint8Array(0));
  expect(splitter.next()).toBeNull();
});

test("memory follows the bytes received, not the declared size", () => {
  const splitter = new FrameSplitter(2 ** 30);
  splitter.push(Uint8Array.of(0x40, 0, 0, 0));
  for (let received = 1; received <= 1000; received++) {
    splitter.push(Uint8Array.of(1));
    expect(splitter.next()).toBeNull();
    expect(splitter.bufferedBytes).toBeLessThanOrEqual(4 * received);
  }
});

test.each([11, -1])("a size of %d is rejected before any content arrives", (size) => {
  const splitter = new FrameSplitter(10);
  splitter.push(new Uint8Array(Int32Array.of(size).buffer).reverse());
  expect(rejectionOf(() => splitter.next())).toBe("INVALID_REQUEST");
});

test("a raised limit applies to bytes that have already arrived", () => {
  const splitter = new FrameSplitter(1);
  splitter.push(Uint8Array.of(0, 0, 0, 1, 7, 0, 0, 0, 2, 8, 9));
  expect(splitter.next()).toEqual(Uint8Array.of(7));
  splitter.frameBytesMax = 2;
  expect(splitter.next()).toEqual(Uint8Array.of(8, 9));
});
