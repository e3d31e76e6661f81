import { expect, test } from "bun:test";
import { findProblems } from "./event-check.ts";

const first = { id: "a", key: "k", version: 0, lane: 0 };
const second = { id: "b", key: "k", version: 1, lane: 0 };
const committed = [first, second];

test("accepts each committed event once, in order within its lane", () => {
  expect(findProblems(committed, [first, second])).toEqual([]);
  expect(findProblems(committed, [{ ...second, lane: 1 }, first])).toEqual([]);
});

test.each([
  ["a loss", [first], "version 1 of k (b) is lost"],
  ["a copy in another lane", [first, second, { ...first, lane: 1 }], "version 0 of k (a) is stored twice"],
  ["a row that was rolled back", [first, { ...second, id: "c" }, second], "version 1 of k (c) was never committed"],
  ["a wrong order", [second, first], "version 0 of k (a) comes after version 1"],
])("finds %s", (_name, stored, problem) => {
  expect(findProblems(committed, stored)).toEqual([problem]);
});

test("fails a run that committed nothing", () => {
  expect(findProblems([], [])).toEqual(["no row was committed"]);
});
