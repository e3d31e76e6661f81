import { expect, test } from "bun:test";
import { assertLimitsAgree } from "../../src/core/limit-checks.ts";

test("the limits agree with each other", () => {
  expect(assertLimitsAgree).not.toThrow();
});
