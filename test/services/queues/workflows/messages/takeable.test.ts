import { expect, test } from "bun:test";
import { readMessageBody } from "../../../../../src/services/queues/workflows/messages/takeable.ts";
import { STEP_VALUE_BYTES_MAX, STEP_VALUE_DEPTH_MAX } from "../../../../../src/wire/jobs.ts";

const read = (text: string) => readMessageBody(Buffer.from(text));
const nested = (depth: number) => "[".repeat(depth) + "]".repeat(depth);
const textOfBytes = (length: number) => `"${"x".repeat(length - 2)}"`;

test.each(["0", "false", '""', "12345678901234567890"])("the body %s is a message, with all its digits", (text) => {
  expect(read(text)).toEqual({ value: text });
});

test("a body may be as large and as deep as a step's value", () => {
  expect([read(textOfBytes(STEP_VALUE_BYTES_MAX)), read(nested(STEP_VALUE_DEPTH_MAX))].map(Object.keys)).toEqual([["value"], ["value"]]);
  expect(read(textOfBytes(STEP_VALUE_BYTES_MAX + 1)).reason).toContain(`the limit is ${STEP_VALUE_BYTES_MAX}`);
  expect(read(nested(STEP_VALUE_DEPTH_MAX + 1)).reason).toContain(`more than ${STEP_VALUE_DEPTH_MAX} levels`);
});

test("a body that is missing, null or not JSON is not a message", () => {
  expect(readMessageBody(null).reason).toBe("it has no body");
  expect(read(" null\n").reason).toContain("its body is null");
  expect([read("hello").reason, readMessageBody(Uint8Array.of(0x22, 0xff, 0x22)).reason]).toEqual(Array(2).fill("its body is not JSON"));
});
