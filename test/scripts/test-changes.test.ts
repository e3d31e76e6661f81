import { expect, test } from "bun:test";
import { findUntested, selectTests } from "../../scripts/test-changes.ts";

const CLIENT = "test/client/limits.test.ts";
const LINKS = "test/docs/links.test.ts";
const READER = "test/engine/wal/reader.test.ts";
const WRITER = "test/engine/wal/writer.test.ts";
const RULES = "test/source-rules.test.ts";
const OTHERS = ["test/engine/engine.test.ts", "test/engine/wal/load.ci.test.ts", "test/engine/wal/stores/local.test.ts"];
const TEST_FILES = [CLIENT, LINKS, READER, WRITER, ...OTHERS, RULES];

test.each<[string, string[], string[]]>([
  ["a source selects the first-tier tests of its folder, and the source rules", ["src/engine/wal/writer.ts"], [READER, WRITER, RULES]],
  ["a source in a folder without tests selects those of the folder above", ["src/client/core/retry.ts"], [CLIENT, RULES]],
  ["a test selects its folder", [WRITER], [READER, WRITER]],
  ["a test at the top selects itself", [RULES], [RULES]],
  ["a page selects the tests of the documentation", ["README.md", "docs/guides/queues.md"], [LINKS]],
  ["a file that no folder tests selects nothing", ["package.json", "bench/http.ts"], []],
])("a change of %s", (_, changed, selected) => {
  expect(selectTests(changed, TEST_FILES, ["first"])).toEqual(selected);
});

test("a changed file for which no test runs is named", () => {
  const testFiles = ["test/lib/a.test.ts", "test/lib/b.ci.test.ts", "test/source-rules.test.ts"];
  const untested = ["src/other/c.ts", "test/support/helper.ts", "package.json", "test/lib/b.ci.test.ts"];
  expect(findUntested(["src/lib/a.ts", "test/lib/a.test.ts", ...untested], testFiles, ["first"])).toEqual(untested);
});

test("the second tier adds its tests of the changed folders, and none of the long tier", () => {
  const selected = ["test/lib/a.test.ts", "test/lib/b.ci.test.ts"];
  const long = "test/lib/c.long.test.ts";
  const testFiles = [...selected, long, "test/other/d.ci.test.ts"];
  expect(selectTests(["src/lib/a.ts"], testFiles, ["first", "second"])).toEqual(selected);
  expect(findUntested([...selected, long], testFiles, ["first", "second"])).toEqual([long]);
});

test("a folder with only second-tier tests still selects the first-tier tests above it", () => {
  const testFiles = ["test/lib/a.test.ts", "test/lib/async/b.ci.test.ts"];
  expect(selectTests(["src/lib/async/b.ts"], testFiles, ["first", "second"])).toEqual(testFiles);
});
