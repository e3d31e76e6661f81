import { expect, test } from "bun:test";
import { shortestFloat } from "../../../src/lib/encoding/shortest-float.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

function shortestByText(value: number, narrow: (value: number) => number): number {
  for (let digits = 1; ; digits++) {
    const short = Number(value.toPrecision(digits));
    if (narrow(short) === value) return short;
  }
}

test.each([19.99, -0.1, 1e-45, 3.4028235e38, 1e10, 16_777_216, 0, -0, Number.NaN, Number.NEGATIVE_INFINITY])("%p is restored", (value) => {
  expect(shortestFloat(Math.fround(value))).toBe(value);
});

test("random floats of 32 bits, and all of 16 bits, get the fewest digits", () => {
  const random = new SeededRandom(1);
  const singles = new Float32Array(Uint32Array.from({ length: 50_000 }, () => 1 + random.below(0x7f7f_ffff)).buffer);
  expect(singles.filter((value) => shortestFloat(value) !== shortestByText(value, Math.fround))).toHaveLength(0);
  const halves = new Float16Array(Uint16Array.from({ length: 0x7bff }, (_, bits) => bits + 1).buffer);
  expect(halves.filter((value) => shortestFloat(value, Math.f16round) !== shortestByText(value, Math.f16round))).toHaveLength(0);
});
