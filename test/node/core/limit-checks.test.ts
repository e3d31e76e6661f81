import { expect, test } from "bun:test";
import { assertLimitsAgree } from "../../../src/node/core/limit-checks.ts";

test("the limits agree with each other", () => {
  expect(assertLimitsAgree).not.toThrow();
});
