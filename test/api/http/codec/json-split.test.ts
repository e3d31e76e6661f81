import { describe, expect, test } from "bun:test";
import { findMemberArrays, splitJsonBody } from "../../../../src/api/http/codec/json-split.ts";
import { encodePackedBatch } from "../../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../../src/engine/records/record-batch-view.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { ByteWriter } from "../../../../src/lib/bytes.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

function split(text: string): string[] {
  return runInline(splitJsonBody(encoder.encode(text))).batches.flatMap((batch) => {
    const out = new ByteWriter();
    encodePackedBatch(out, 0, 0, batch);
    return Array.from(new RecordBatchView(out.written()).records(), ({ body }) => decoder.decode(body ?? undefined));
  });
}

describe("JSON bodies", () => {
  test("a top-level array is flattened exactly one level", () => {
    expect(split('[{"a":1},{"b":2}]')).toEqual(['{"a":1}', '{"b":2}']);
    expect(split("[[1,2],[3,4]]")).toEqual(["[1,2]", "[3,4]"]);
    expect(split("[[[1,2,3]]]")).toEqual(["[[1,2,3]]"]);
    expect(split("[1]")).toEqual(["1"]);
    expect(split('["a,b","]","[","\\"",null,true]')).toEqual(['"a,b"', '"]"', '"["', '"\\""', "null", "true"]);
  });

  test("a non-array value is one record, and an empty array has no records", () => {
    for (const text of ['{"event":"x"}', '"text"', "1", "null", "true"]) expect(split(text)).toEqual([text]);
    expect(split("[]")).toEqual([]);
    expect(split(" [ \n ] ")).toEqual([]);
  });

  test("member order, repeated members and the text of numbers are preserved", () => {
    const value = '{"b":1.0,"a":9007199254740993,"b":1e400,"z":-0,"e":1E+2,"u":"\\u0041\\/"}';
    expect(split(value)).toEqual([value]);
    expect(split(`[${value},${value}]`)).toEqual([value, value]);
  });

  test("white space is removed between tokens and preserved in strings", () => {
    expect(split(' [ { "a b" : "c  \\n d" } ,\r\n\t2 ] ')).toEqual(['{"a b":"c  \\n d"}', "2"]);
    expect(split('{"q":"\\\\"} ')).toEqual(['{"q":"\\\\"}']);
  });

  test("a body that is not one JSON value in UTF-8 is rejected", () => {
    const wrong = [
      "",
      " ",
      "{",
      "[1,]",
      "[1 2]",
      "{'a':1}",
      "NaN",
      "nul",
      "nulL",
      "trues",
      "falze",
      "01",
      "[1]x",
      "[\uFEFF1]",
      "\uFEFF",
      '"\t"',
    ];
    for (const text of wrong) expect(codeOf(() => split(text))).toBe("bad_request");
    expect(codeOf(() => runInline(splitJsonBody(Uint8Array.of(0x22, 0xff, 0x22))))).toBe("bad_request");
  });

  test("a leading byte order mark is dropped, and one inside a string is kept", () => {
    expect(split('\uFEFF[1,"\uFEFF"]')).toEqual(["1", '"\uFEFF"']);
    expect(split('\uFEFF{"a":1}')).toEqual(['{"a":1}']);
  });

  test.each(['{"a":1}', "1", '"漢"'])("%j in UTF-16 is rejected, and with a byte order mark as not UTF-8", (text) => {
    const marked = Buffer.from(`\uFEFF${text}`, "utf16le");
    for (const body of [marked, Buffer.from(marked).swap16()]) {
      expect(() => runInline(splitJsonBody(body))).toThrow("body is not UTF-8");
      expect(() => runInline(splitJsonBody(body.subarray(2)))).toThrow(expect.objectContaining({ code: "bad_request" }));
    }
  });

  test("a long array is packed into small batches", () => {
    const values = Array.from({ length: 20_001 }, (_, index) => String(index));
    const text = `[${values.join(", ")}]`;
    const { batches } = runInline(splitJsonBody(encoder.encode(text)));
    for (const { meta, bodies } of batches) expect(meta.length + bodies.length).toBeLessThan(16 * 1024);
    expect(split(text)).toEqual(values);
  });

  test("a step may end anywhere in a string", () => {
    for (let shift = 0; shift < 16; shift++) {
      const value = `"${"x".repeat(shift)}${'\\"\\u00e9\\\\, ]é'.repeat(5000)}"`;
      expect(split(`[{${value}: ${value}}, 1]`)).toEqual([`{${value}:${value}}`, "1"]);
      expect(codeOf(() => split(value.slice(0, -1)))).toBe("bad_request");
      expect([...splitJsonBody(encoder.encode(value))].length).toBeGreaterThan(10);
    }
  });

  test("splitting agrees with JSON.parse on generated values", () => {
    const next = generator(7);
    for (let round = 0; round < 500; round++) {
      const value = Array.from({ length: next(4) }, () => randomValue(next, 3));
      const text = JSON.stringify(value, null, next(3));
      expect(split(text)).toEqual(value.map((element) => JSON.stringify(element)));
    }
  });

  test("accepts exactly the bodies that JSON.parse accepts", () => {
    const next = generator(11);
    const tokens = [
      "{",
      "}",
      "[",
      "]",
      ",",
      ":",
      '"a"',
      '"\\u00e9"',
      '"\\u12g4"',
      '"\\x"',
      '"',
      "-",
      "0",
      "12",
      "1.",
      "1.5",
      "e5",
      "E+2",
      "true",
      "nul",
      " ",
      "\f",
      "é",
    ];
    const found = { valid: 0, rejected: 0 };
    for (let round = 0; round < 50_000; round++) {
      const text = Array.from({ length: 1 + next(6) }, () => tokens[next(tokens.length)]).join("");
      const isValid = isJson(text);
      expect([text, codeOf(() => split(text))]).toEqual([text, isValid ? "none" : "bad_request"]);
      found[isValid ? "valid" : "rejected"] += 1;
    }
    expect(found.valid).toBeGreaterThan(1000);
  });

  test("the limit on values counts values of every type", () => {
    const body = encoder.encode('{"a":[{},[]],"b":"c","d":1,"e":null}');
    expect(codeOf(() => runInline(findMemberArrays(body, 7)))).toBe("none");
    expect(codeOf(() => runInline(findMemberArrays(body, 6)))).toBe("bad_request");
  });

  test("nesting deeper than the call stack does not crash the process", () => {
    const deep = "[".repeat(200_000) + "]".repeat(200_000);
    expect(["none", "bad_request"]).toContain(codeOf(() => split(deep)));
  });
});

function randomValue(next: (bound: number) => number, depth: number): unknown {
  const kind = next(depth > 0 ? 7 : 5);
  if (kind === 0) return null;
  if (kind === 1) return next(2) === 0;
  if (kind === 2) return next(1000) / 8;
  if (kind < 5) return Array.from({ length: next(6) }, () => '",\\[]{} \n\té'[next(12)] ?? "").join("");
  if (kind === 5) return Array.from({ length: next(4) }, () => randomValue(next, depth - 1));
  return Object.fromEntries(Array.from({ length: next(4) }, (_, i) => [`k${i}",:`, randomValue(next, depth - 1)]));
}

/** A seeded random number generator (mulberry32). */
function generator(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) % bound;
  };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function codeOf(run: () => unknown): string {
  try {
    run();
    return "none";
  } catch (error) {
    return isPicoError(error) ? error.code : String(error);
  }
}
