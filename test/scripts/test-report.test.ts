import { expect, test } from "bun:test";
import { addCounts, formatCounts, readFailedTests, readFileTimes, readJsonCounts, readJunitCounts } from "../../scripts/test-report.ts";

test("a JUnit report gives the passed, failed and skipped counts", () => {
  const xml =
    '<?xml version="1.0"?>\n<testsuites name="bun test" tests="10" assertions="30" failures="2" skipped="3" time="0.1">\n</testsuites>';
  expect(readJunitCounts(xml)).toEqual({ passed: 5, failed: 2, skipped: 3 });
});

test("an invalid JUnit report has no counts", () => {
  expect(readJunitCounts("")).toBeNull();
  expect(readJunitCounts('<testsuites name="cut off"')).toBeNull();
  expect(readJunitCounts('<testsuites tests="x" failures="0" skipped="0">')).toBeNull();
});

test("a report with a missing, negative or fractional count has no counts", () => {
  expect(readJsonCounts('{"passed":1,"failed":0,"skipped":0}')).toEqual({ passed: 1, failed: 0, skipped: 0 });
  for (const text of [
    "",
    "null",
    "[]",
    '{"passed":1,"failed":0}',
    '{"passed":-1,"failed":0,"skipped":0}',
    '{"passed":0.5,"failed":0,"skipped":0}',
  ]) {
    expect(readJsonCounts(text)).toBeNull();
  }
});

test("the summary line has all three counts", () => {
  expect(formatCounts({ passed: 3, failed: 0, skipped: 0 })).toBe("3 passed, 0 failed, 0 skipped");
  expect(formatCounts(addCounts({ passed: 3, failed: 0, skipped: 1 }, { passed: 1, failed: 2, skipped: 0 }))).toBe(
    "4 passed, 2 failed, 1 skipped",
  );
});

test("a JUnit report gives the time of each file, and the names of the failed tests", () => {
  const xml = `<testsuites tests="2" failures="1" skipped="0">
    <testsuite name="test/a.test.ts" file="test/a.test.ts" time="2.5">
      <testsuite name="a group" file="test/a.test.ts" time="2">
        <testcase name="passes" classname="a group" file="test/a.test.ts" />
        <testcase name="&quot;a&quot; &lt; b&#10;" classname="a group" file="test/a.test.ts">
          <failure type="AssertionError" />
        </testcase>
      </testsuite>
    </testsuite>
  </testsuites>`;
  expect(readFileTimes(xml)).toEqual([{ file: "test/a.test.ts", seconds: 2.5 }]);
  expect(readFailedTests(xml)).toEqual([{ file: "test/a.test.ts", name: '"a" < b\n' }]);
});
