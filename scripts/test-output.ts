/** Formats what the test runner prints: a line for each step, the details of a failure, and the slowest files. */
import type { Tier } from "./test-files.ts";
import type { StepResult } from "./test-process.ts";
import type { FailedTest } from "./test-report.ts";

/** For each failed test, and for a step whose output is not divided into tests. */
const LAST_LINES_SHOWN = 150;
/** If more tests of a step fail, they probably have one cause. */
const FAILURES_SHOWN = 10;
const SLOWEST_FILES_SHOWN = 20;

/** The lines with which `bun test` ends a test, and starts a file. */
const RESULT_LINE = /^(\((pass|fail|skip|todo)\)|[✓✗»✎]) /;
const FILE_LINE = /^(::group::)?\S+\.ts:$/;
const FAILURE_LINE = /^(\(fail\) |✗ |# Unhandled error)/;
/** After the last file, `bun test` lists the failed and skipped tests again. */
const SUMMARY_LINE = /^\d+ tests? (failed|skipped):$/;

export function formatStepLine({ step, counts, failure, seconds, cpuSeconds }: StepResult): string {
  const figures = Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([outcome, count]) => `${count} ${outcome}`);
  const details = [...figures, `${seconds.toFixed(0)} s`, `${cpuSeconds.toFixed(0)} s of CPU`].join(", ");
  return failure === null ? `ok    ${step.name} (${details})` : `FAIL  ${step.name} (${details}): ${failure}`;
}

/** Returns what the failed tests printed, and the commands that run them again. */
export function formatFailure({ step, output, failedTests }: StepResult, tier: Tier): string {
  const failures = step.kind === "bun-test" ? extractFailures(output) : [];
  const shown = failures.length > 0 ? failures.slice(0, FAILURES_SHOWN) : [lastLines(output.trimEnd().split("\n"))];
  const commands = failedTests.slice(0, FAILURES_SHOWN).map(commandOfTest);
  if (commands.length === 0) commands.push(commandOfStep(step, tier));
  return [`== ${step.name}`, ...shown, `To repeat:\n${commands.map((command) => `  ${command}`).join("\n")}`].join("\n\n");
}

/** Returns the step's line and the names of its failed tests, for the end of a log of which only the last lines may be kept. */
export function formatFailedStep(result: StepResult): string {
  const names = result.failedTests.slice(0, FAILURES_SHOWN).map(({ file, name }) => `        ${file}: ${name}`);
  const otherFiles = new Set(result.failedTests.slice(FAILURES_SHOWN).map(({ file }) => `        more in ${file}`));
  return [formatStepLine(result), ...names, ...otherFiles].join("\n");
}

/** Cuts the output of `bun test` after each test, and returns the parts that have a failure, each under the name of its file. */
export function extractFailures(output: string): string[] {
  const failures: string[] = [];
  let heading = "";
  let lines: string[] = [];
  const endPart = (): void => {
    if (lines.some((line) => FAILURE_LINE.test(line))) failures.push(`${heading}\n${lastLines(lines)}`.trim());
    lines = [];
  };
  for (const line of Bun.stripANSI(output).split("\n")) {
    if (SUMMARY_LINE.test(line)) break;
    if (FILE_LINE.test(line)) {
      endPart();
      heading = line.replace("::group::", "");
      continue;
    }
    lines.push(line);
    if (RESULT_LINE.test(line)) endPart();
  }
  endPart();
  return failures;
}

export function formatSlowestFiles(results: readonly StepResult[]): string {
  const times = results.flatMap(({ fileTimes }) => fileTimes).sort((left, right) => right.seconds - left.seconds);
  const lines = times.slice(0, SLOWEST_FILES_SHOWN).map(({ file, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${file}`);
  return ["The slowest files:", ...lines].join("\n");
}

export function commandOfTest({ file, name }: FailedTest): string {
  // Bun reports a failed `beforeAll` or `afterAll` as a test of this name.
  if (name === "(unnamed)") return `npm test -- ${file}`;
  return `npm test -- ${file} -t ${quote(name.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&"))}`;
}

function commandOfStep(step: StepResult["step"], tier: Tier): string {
  if (step.kind === "bun-test" && step.isSelection === true) return `npm test -- ${step.arguments.map(quote).join(" ")}`;
  return `npm test -- --tier=${tier} --step=${quote(step.name)}`;
}

function quote(word: string): string {
  return /^[\w./=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

function lastLines(lines: readonly string[]): string {
  return lines.slice(-LAST_LINES_SHOWN).join("\n");
}

/** On two cores a tier takes as long as its CPU time allows, and a step's own time says more about its neighbours. */
export function formatCostliestSteps(results: readonly StepResult[]): string {
  const costliest = results.toSorted((left, right) => right.cpuSeconds - left.cpuSeconds).slice(0, SLOWEST_FILES_SHOWN);
  const lines = costliest.map(({ step, cpuSeconds }) => `${cpuSeconds.toFixed(1).padStart(7)} s  ${step.name}`);
  return ["The steps with the most CPU time:", ...lines].join("\n");
}
