import { describe, expect, test } from "bun:test";
import { join } from "node:path";

const { formatBody, truncateBody } = await import(join(import.meta.dir, "../../public/app/record-body.js"));

const JSON_ARRAY = JSON.stringify(Array(20_000).fill("abc def"));

describe("a large body that the live tail has truncated", () => {
  test.each([
    ["a JSON array", { body: JSON_ARRAY }],
    ["JSON that is cut inside a string", { body: JSON.stringify({ text: 'a, "b": [c] '.repeat(10_000) }) }],
    ["text that only starts as JSON", { body: `${"1".repeat(100_000)} apples` }],
    ["text with multi-byte characters", { body: "ä".repeat(100_000) }],
    ["binary data", { body_b64: Buffer.alloc(100_000, 0xff).toString("base64") }],
  ])("is displayed like the whole body in every mode: %s", (_kind, record) => {
    const truncated = truncateBody(record);
    expect(truncated.body ?? truncated.body_b64).toHaveLength(65_536);
    for (const mode of ["text", "json", "hex"]) expect(formatBody(truncated, mode)).toEqual(formatBody(record, mode));
  });

  test("has a note even if the retained part fits once it is indented", () => {
    const { text, note } = formatBody(truncateBody({ body: `[1,${" ".repeat(99_995)}2]` }), "json");
    expect(text).not.toContain("2");
    expect(note).toBe("Only the start of the body is shown; it has 100,000 characters.");
  });
});

test("the note on a large JSON body gives the length of the body, not of the indented text", () => {
  const { text, note } = formatBody({ body: JSON_ARRAY }, "json");
  expect(text).toStartWith('[\n  "abc def",\n');
  expect(note).toBe("Only the start of the body is shown; it has 200,001 characters.");
});
