import { expect, test } from "bun:test";
import { PermanentError, StepError } from "../../../src/client/index.ts";
import { errorReport, errorText } from "../../../src/client/queue/core/error-text.ts";

const refused = Object.assign(new AggregateError([new Error("connect ::1"), new Error("connect 127.0.0.1")]), { code: "ECONNREFUSED" });
const cyclic = new Error("again");
cyclic.cause = cyclic;
const revoked = Proxy.revocable({}, {});
revoked.revoke();

test.each<[string, () => unknown]>([
  ["AggregateError (ECONNREFUSED): connect ::1; connect 127.0.0.1", () => refused],
  ["TypeError: fetch failed: RangeError", () => new TypeError("fetch failed", { cause: new RangeError() })],
  ["declined (402)", () => ({ code: 402, message: "declined" })],
  ['{"status":500,"id":"1"}', () => ({ status: 500, id: 1n })],
  ["a response with status 502", () => new Response(null, { status: 502 })],
  ["again", () => cyclic],
  ["undefined", () => undefined],
  ["the thrown value cannot be converted to a string", () => revoked.proxy],
])("a thrown value is described as %s", (text, thrown) => {
  expect([errorText(thrown()), errorReport(thrown()).split("\n")[0]]).toEqual([text, text]);
});

test("a report keeps the stack even after a long message, and that of a verdict's cause", () => {
  const cause = new Error("x".repeat(5000));
  for (const error of [cause, new PermanentError("no", { cause })]) expect(errorReport(error).slice(0, 1000)).toContain(import.meta.file);
  expect(errorReport(new PermanentError("no"))).toBe("no");
});

test("a step's failure is reported like the error of its function", () => {
  const stack = "Error: no\n    at ship (/app/orders.ts:1:1)";
  const failureOf = (name) => new StepError("ship", { attempt: 1, error: { name, message: "no", stack } });
  expect(errorReport(failureOf("Error"))).toContain("/app/orders.ts");
  expect(errorReport(failureOf("PermanentError"))).toBe("no");
});
