/** Reads test runners' reports, and adds and formats their counts. */

export interface Counts {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

export interface FileTime {
  readonly file: string;
  readonly seconds: number;
}

export interface FailedTest {
  readonly file: string;
  readonly name: string;
}

export const NO_COUNTS: Counts = { passed: 0, failed: 0, skipped: 0 };

const XML_ENTITIES: Readonly<Record<string, string>> = { amp: "&", apos: "'", gt: ">", lt: "<", quot: '"' };

export function addCounts(left: Counts, right: Counts): Counts {
  return { passed: left.passed + right.passed, failed: left.failed + right.failed, skipped: left.skipped + right.skipped };
}

export function formatCounts(counts: Counts): string {
  return `${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`;
}

/** Reads the totals from a JUnit report's root element. Returns null if the text is not a JUnit report. */
export function readJunitCounts(xml: string): Counts | null {
  const root = /<testsuites\b[^>]*>/.exec(xml)?.[0];
  if (root === undefined) return null;
  const tests = readAttribute(root, "tests");
  const failures = readAttribute(root, "failures");
  const errors = readAttribute(root, "errors") ?? 0;
  const skipped = readAttribute(root, "skipped");
  if (tests === null || failures === null || skipped === null) return null;
  const failed = failures + errors;
  return { passed: tests - failed - skipped, failed, skipped };
}

/** Reads the duration of each file, including its hooks, from Bun's JUnit report. */
export function readFileTimes(xml: string): FileTime[] {
  // The suites of `describe` blocks are nested in that of their file, and are not named after it.
  const files = [...xml.matchAll(/<testsuite [^>]*>/g)].filter(([suite]) => readText(suite, "name") === readText(suite, "file"));
  return files.map(([suite]) => ({ file: readText(suite, "file"), seconds: Number(readText(suite, "time")) }));
}

export function readFailedTests(xml: string): FailedTest[] {
  const failed = [...xml.matchAll(/(<testcase [^>]*[^/]>)\s*<(?:failure|error)\b/g)];
  return failed.map(([, element = ""]) => ({ file: readText(element, "file"), name: readText(element, "name") }));
}

/** Reads `{"passed": N, "failed": N, "skipped": N}`. Returns null for anything else. */
export function readJsonCounts(text: string): Counts | null {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return null;
  }
  if (typeof value !== "object" || value === null) return null;
  const { passed, failed, skipped } = value as Record<string, unknown>;
  if (!isCount(passed) || !isCount(failed) || !isCount(skipped)) return null;
  return { passed, failed, skipped };
}

function readAttribute(element: string, name: string): number | null {
  const text = new RegExp(`\\b${name}="(\\d+)"`).exec(element)?.[1];
  return text === undefined ? null : Number(text);
}

function readText(element: string, name: string): string {
  const text = new RegExp(` ${name}="([^"]*)"`).exec(element)?.[1] ?? "";
  return text.replaceAll(/&(?:#(\d+)|(\w+));/g, (entity, code?: string, word?: string) =>
    code === undefined ? (XML_ENTITIES[word ?? ""] ?? entity) : String.fromCodePoint(Number(code)),
  );
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
