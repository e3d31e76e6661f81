/** The safeguards of a bulk action on some of a queue's dead letters. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { selectionOf } = await import(join(import.meta.dir, "../../public/app/queue/panel/selection.js"));

/** `keys` has the key of each letter that was found, newest first. `chosen` has the indexes of the group's letters. */
function select({ keys = ["a", "a"] as unknown[], chosen = [0], query = "", scan = {}, queue = {} }) {
  const jobs = keys.map((key) => ({ key }));
  const matches = chosen.map((at) => jobs[at]);
  const search = { jobs, scan: { isDone: true, scanned: 2, ...scan } };
  return selectionOf({ jobs: matches, matches, search }, "dead", { search: query, error: "bad" }, { ordered: true, dead: 2, ...queue });
}

test.each([
  ["an older letter of the key is left", {}, /would run before/],
  ["a newer one is left", { chosen: [1] }, /^$/],
  ["the older letter has another key", { keys: ["a", "b"] }, /^$/],
  ["the letters have no keys", { keys: [undefined, undefined], scan: { isDone: false } }, /^$/],
  ["the queue is not ordered", { queue: { ordered: false } }, /^$/],
  ["the count is partial", { keys: ["a"], scan: { isDone: false } }, /may run before/],
  ["a text has excluded a letter", { keys: ["a"], query: "SMTP" }, /may run before/],
  ["a search has found the whole key", { keys: ["a"], query: "key:a" }, /^$/],
])("the warning about order if %s", (_, facts, expected) => {
  expect(select(facts).orderWarning() ?? "").toMatch(expected);
});

test("the protection covers matches that would empty the tab", () => {
  expect(select({ chosen: [0, 1], queue: { protected: true } }).isProtected).toBe(true);
  expect(select({ chosen: [0], queue: { protected: true } }).isProtected).toBe(false);
  expect(select({ chosen: [0, 1], queue: { protected: false } }).isProtected).toBe(false);
});
