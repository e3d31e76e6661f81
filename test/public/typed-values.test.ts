import { describe, expect, test } from "bun:test";
import { typedCount, typedList, typedText } from "../../public/app/typed-values.js";

describe("what people type", () => {
  test("a text loses its surrounding spaces, unless it is quoted", () => {
    const read = (value) => typedText({ value });
    expect([" order 7\t", ' "order-7 " ', '"', 'say "hi"'].map(read)).toEqual(["order 7", "order-7 ", '"', 'say "hi"']);
  });

  test("a count may have its thousands grouped", () => {
    const read = (value) => typedCount({ value });
    expect(["1000", " 1,000 ", "1 000", "1\u202f000", "1'000", "1.000.000", "0", ""].map(read)).toEqual([
      1000,
      1000,
      1000,
      1000,
      1000,
      1_000_000,
      0,
      null,
    ]);
  });

  test.each(["1,5", "1.000", "0,100", "1,000.000", "-1", "1e3", "10k", "9007199254740993"])(
    "the count %s is refused by its value",
    (value) => {
      expect(() => typedCount({ value })).toThrow(value);
    },
  );

  test("a list is split at commas and line breaks, except within quotes", () => {
    expect(typedList({ value: '/crm/*, /shop/* \n\n "/a,b",/c"d\r\n,' })).toEqual(["/crm/*", "/shop/*", "/a,b", '/c"d']);
  });
});
