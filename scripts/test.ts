/**
 * Runs one tier of tests (see `test-steps.ts`) and ends with a summary line, `N passed, N failed`.
 *
 *   bun scripts/test.ts [--tier=first|second|long] [BUN_TEST_ARGUMENT...]
 *
 * With other arguments, it passes them to `bun test` instead of running the tier: `npm test -- test/cli -t precedence`.
 *
 * The steps of a stage run concurrently, one more than the number of cores, because most steps spend their time waiting.
 * Its background steps run beside those at a lower priority, one at a time until the others have all started.
 * A step's output is printed when it finishes. Every step runs, even after a failure. A step fails if it exits with an
 * error, has a failed test, passes too few tests, writes no report or exceeds its time limit.
 *
 * `PICO_TEST_TOTALS` names a file that accumulates the counts across several runs in one CI job. With
 * `PICO_TEST_CLOSING=later`, the counts are saved there instead of printed. Otherwise the summary includes the saved counts.
 */
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { addCounts, type Counts, formatCounts, NO_COUNTS, readJsonCounts, readJunitCounts } from "./test-report.ts";
import { type Stage, type Step, stages, type Tier } from "./test-steps.ts";

/** More concurrent steps would need more memory than a small machine has. */
const CONCURRENT_STEPS_MAX = 4;
/** Gives a background step about a third of the share of another step, so that it still advances on a busy machine. */
const BACKGROUND_PRIORITY = ["nice", "-n", "5"];
/** How many lines of a failed step's output are repeated in the summary. */
const LAST_LINES_SHOWN = 60;

interface StepResult {
  readonly step: Step;
  readonly counts: Counts;
  /** Why the step failed; null if it passed. */
  readonly failure: string | null;
  readonly seconds: number;
  readonly output: string;
}

const root = dirname(import.meta.dir);
const running = new Set<Bun.Subprocess>();
let stoppedBy: NodeJS.Signals | null = null;

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => {
    stoppedBy = signal;
    for (const child of running) child.kill(signal);
  });
}

process.exit(await main());

async function main(): Promise<number> {
  const { tier, bunTestArguments } = readArguments(process.argv.slice(2));
  const chosen: readonly Stage[] =
    bunTestArguments.length === 0
      ? stages[tier]
      : [[{ kind: "bun-test", name: "selected tests", paths: bunTestArguments, ignore: [], passedMin: 1, minutesMax: 60 }]];

  // Every tier starts with the build. Selected tests do not, so the executable may be stale for them.
  if (bunTestArguments.length === 0) process.env.PICO_TEST_PROGRAM ??= join(root, "dist/pico");

  const results: StepResult[] = [];
  for (const stage of chosen) results.push(...(await runStage(stage)));
  return printSummary(results);
}

/** Returns the results in the stage's order, regardless of which step finishes first. */
async function runStage(stage: Stage): Promise<StepResult[]> {
  const foreground = stage.filter((step) => step.isBackground !== true);
  const background = stage.filter((step) => step.isBackground === true);
  const results: StepResult[] = [];
  const runWaiting = async (waiting: Step[]): Promise<void> => {
    for (let step = waiting.shift(); step !== undefined && stoppedBy === null; step = waiting.shift()) {
      const result = await runStep(step);
      console.log(`\n== ${step.name}\n${result.output}`);
      results.push(result);
    }
  };
  const concurrency = Math.min(CONCURRENT_STEPS_MAX, availableParallelism() + 1);
  const lanes = Array.from({ length: concurrency }, () => runWaiting(foreground).then(() => runWaiting(background)));
  await Promise.all([...lanes, runWaiting(background)]);
  return results.sort((left, right) => stage.indexOf(left.step) - stage.indexOf(right.step));
}

function readArguments(words: readonly string[]): { tier: Tier; bunTestArguments: readonly string[] } {
  let tier: Tier = "first";
  const bunTestArguments: string[] = [];
  for (const word of words) {
    const name = /^--tier=(.*)$/.exec(word)?.[1];
    if (name === undefined) bunTestArguments.push(word);
    else if (name === "first" || name === "second" || name === "long") tier = name;
    else throw new Error(`invalid --tier "${name}": expected first, second or long`);
  }
  return { tier, bunTestArguments };
}

async function runStep(step: Step): Promise<StepResult> {
  const folder = mkdtempSync(join(tmpdir(), "pico-test-"));
  const [reportPath, outputPath] = [join(folder, "report"), join(folder, "output")];
  const output = openSync(outputPath, "a");
  const startedMs = performance.now();
  try {
    const priority = step.isBackground === true ? BACKGROUND_PRIORITY : [];
    const child = Bun.spawn([...priority, ...commandOf(step, reportPath)], {
      cwd: root,
      env: { ...process.env, PICO_TEST_REPORT: reportPath },
      stdio: ["ignore", output, output],
    });
    running.add(child);
    const limitMinutes = 2 * step.minutesMax;
    let hasTimedOut = false;
    const timer = setTimeout(() => {
      hasTimedOut = true;
      child.kill("SIGKILL");
    }, limitMinutes * 60_000);
    const exitCode = await child.exited;
    clearTimeout(timer);
    running.delete(child);
    const report = existsSync(reportPath) ? readFileSync(reportPath, "utf8") : "";
    const { counts, failure } = judge(step, exitCode, report);
    const timeout = hasTimedOut ? `timed out after ${limitMinutes} min` : null;
    const seconds = (performance.now() - startedMs) / 1000;
    return { step, counts, failure: timeout ?? failure, seconds, output: readFileSync(outputPath, "utf8") };
  } finally {
    closeSync(output);
    rmSync(folder, { recursive: true, force: true });
  }
}

/** `--no-orphans` kills a step's child processes when the step ends, however it ends. */
function commandOf(step: Step, reportPath: string): string[] {
  switch (step.kind) {
    case "check":
      return [...step.command];
    case "program":
      return [process.execPath, "--no-orphans", "run", step.file, ...step.arguments];
    case "bun-test": {
      const ignored = step.ignore.map((path) => `--path-ignore-patterns=${path.endsWith(".ts") ? path : `${path}/**`}`);
      const reporter = ["--reporter=junit", `--reporter-outfile=${reportPath}`];
      return [process.execPath, "test", "--no-orphans", "--only-failures", "--timeout=60000", ...reporter, ...ignored, ...step.paths];
    }
  }
}

function judge(step: Step, exitCode: number, report: string): { counts: Counts; failure: string | null } {
  const exitFailure = exitCode === 0 ? null : `exit code ${exitCode}`;
  if (step.kind === "check") return { counts: NO_COUNTS, failure: exitFailure };

  const counts = step.kind === "bun-test" ? readJunitCounts(report) : readJsonCounts(report);
  if (counts === null) return { counts: { ...NO_COUNTS, failed: 1 }, failure: exitFailure ?? "wrote no test report" };
  if (counts.failed > 0) return { counts, failure: `${counts.failed} failed` };
  // The counts miss a file that fails to load, and a crash after the report is written.
  if (exitFailure !== null) return { counts: { ...counts, failed: 1 }, failure: exitFailure };
  if (counts.passed < step.passedMin) {
    return { counts: { ...counts, failed: 1 }, failure: `${counts.passed} passed, expected at least ${step.passedMin}` };
  }
  return { counts, failure: null };
}

/**
 * Prints one line per step, then the totals, and returns the exit code. Failed steps come last, after the end of their
 * output, because people read a log from the bottom.
 */
function printSummary(results: readonly StepResult[]): number {
  const failed = results.filter(({ failure }) => failure !== null);
  console.log("");
  for (const result of results) if (result.failure === null) console.log(`ok   ${describe(result)}`);
  for (const { step, output } of failed) {
    console.log(`\n== last lines of ${step.name}\n${output.trimEnd().split("\n").slice(-LAST_LINES_SHOWN).join("\n")}`);
  }
  if (failed.length > 0) console.log("");
  for (const result of failed) console.log(`FAIL ${describe(result)}: ${result.failure}`);
  if (results.length === 0) console.log("FAIL no steps ran");

  let total = results.reduce((sum, { counts }) => addCounts(sum, counts), NO_COUNTS);
  const totalsPath = process.env.PICO_TEST_TOTALS;
  if (totalsPath !== undefined && existsSync(totalsPath)) {
    total = addCounts(total, readJsonCounts(readFileSync(totalsPath, "utf8")) ?? NO_COUNTS);
  }
  if (totalsPath !== undefined && process.env.PICO_TEST_CLOSING === "later") writeFileSync(totalsPath, JSON.stringify(total));
  else console.log(`\n${formatCounts(total)}`);
  return results.length > 0 && failed.length === 0 && stoppedBy === null ? 0 : 1;
}

function describe({ step, counts, seconds }: StepResult): string {
  const figures = step.kind === "check" ? "" : `  ${formatCounts(counts)}`;
  return `${step.name}${figures}  (${seconds.toFixed(1)} s)`;
}
