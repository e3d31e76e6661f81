/**
 * Runs one step as a process, and checks its result. A step fails if it exits with an error, has a failed test, passes too few
 * tests, writes no report or exceeds its time limit.
 */
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ROOT } from "./test-files.ts";
import {
  type Counts,
  type FailedTest,
  type FileTime,
  NO_COUNTS,
  readFailedTests,
  readFileTimes,
  readJsonCounts,
  readJunitCounts,
} from "./test-report.ts";
import type { Step } from "./test-step.ts";

/** Gives a background step about a third of the share of another step, so that it still advances on a busy machine. */
const BACKGROUND_PRIORITY = ["nice", "-n", "5"];
const BUN_TEST_FLAGS = ["--no-orphans", "--timeout=180000", "--preload=./test/support/print-node-logs.ts", "--reporter=junit"];
/** They make it cheaper to start a node in the test's process. */
const TUNED_BUN_TEST_FLAGS = ["--preload=./test/support/reuse-sqlite-threads.ts", "--preload=./test/support/tame-elysia.ts"];
/** How much a function must run before the runtime optimizes it. This is fifteen times the default. */
const OPTIMIZER_THRESHOLD = "15000";
/** How much a function must run before the runtime compiles it at all. This is eight times the default. */
const COMPILER_THRESHOLD = "4000";
/**
 * Quick tests share the cores with others, and have few hot loops. Optimizing the other code, the runtime's last compiler tier and its
 * threads for garbage collection then cost more CPU time than they save. `cleanEnvironment` passes these settings on to the `pico`
 * processes under test.
 */
const TUNED_ENVIRONMENT = {
  BUN_JSC_thresholdForJITAfterWarmUp: COMPILER_THRESHOLD,
  BUN_JSC_thresholdForJITSoon: "1000",
  BUN_JSC_thresholdForOptimizeAfterWarmUp: OPTIMIZER_THRESHOLD,
  BUN_JSC_thresholdForOptimizeAfterLongWarmUp: OPTIMIZER_THRESHOLD,
  BUN_JSC_thresholdForOptimizeSoon: OPTIMIZER_THRESHOLD,
  BUN_JSC_useFTLJIT: "0",
  BUN_JSC_useConcurrentGC: "0",
  BUN_JSC_numberOfGCMarkers: "1",
  BUN_JSC_largeHeapSize: String(128 * 1024 * 1024),
  // Bun and JavaScriptCore each also collect on a timer, several times a second. Without those, a collection waits for a full heap.
  BUN_GC_TIMER_DISABLE: "1",
  BUN_JSC_percentCPUPerMBForEdenTimer: "0.00001",
  BUN_JSC_percentCPUPerMBForFullTimer: "0.00001",
  // The allocator keeps the pages that it has freed, which saves page faults.
  MIMALLOC_PURGE_DELAY: "-1",
};
/** MinIO, promtool and the type checker are written in Go. With more room for garbage, they need less CPU time. */
const GO_ENVIRONMENT = { GOGC: "400" };

export interface StepOptions {
  /** The executable that tests run in place of the sources, or null. */
  readonly executable: string | null;
  readonly allowsSkips: boolean;
  /** Stops the process with the signal that is the reason of the abort. */
  readonly signal: AbortSignal;
}

interface Verdict {
  readonly counts: Counts;
  /** Why the step failed; null if it passed. */
  readonly failure: string | null;
}

export interface StepResult extends Verdict {
  readonly step: Step;
  readonly seconds: number;
  /** Includes the processes that the step has started and waited for. */
  readonly cpuSeconds: number;
  readonly output: string;
  /** A program counts as one file. */
  readonly fileTimes: readonly FileTime[];
  readonly failedTests: readonly FailedTest[];
}

export async function runStep(step: Step, { executable, allowsSkips, signal }: StepOptions): Promise<StepResult> {
  const directory = mkdtempSync(join(tmpdir(), "pico-test-"));
  const reportPath = join(directory, "report");
  const outputPath = join(directory, "output");
  const output = openSync(outputPath, "a");
  const startedMs = performance.now();
  try {
    const priority = step.isBackground === true ? BACKGROUND_PRIORITY : [];
    const child = Bun.spawn([...priority, ...commandOf(step, reportPath)], {
      cwd: ROOT,
      env: {
        ...GO_ENVIRONMENT,
        ...(step.isTuned === true ? TUNED_ENVIRONMENT : {}),
        ...(executable === null ? {} : { PICO_TEST_PROGRAM: executable }),
        ...process.env,
        // Many container images set this. Python would then compile its packages again at every start, which takes seconds for some.
        PYTHONDONTWRITEBYTECODE: "",
        PICO_TEST_REPORT: reportPath,
      },
      stdio: ["ignore", output, output],
    });
    const stop = (): void => child.kill(signal.reason);
    signal.addEventListener("abort", stop);
    if (signal.aborted) stop();
    const limitMinutes = 2 * step.minutesMax;
    let hasTimedOut = false;
    const timer = setTimeout(() => {
      hasTimedOut = true;
      child.kill("SIGKILL");
    }, limitMinutes * 60_000);
    const exitCode = await child.exited;
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);

    const seconds = (performance.now() - startedMs) / 1000;
    const report = existsSync(reportPath) ? readFileSync(reportPath, "utf8") : "";
    const { counts, failure } = checkResult(step, exitCode, report, allowsSkips);
    return {
      step,
      counts,
      failure: hasTimedOut ? `timed out after ${limitMinutes} min` : failure,
      seconds,
      cpuSeconds: Number(child.resourceUsage()?.cpuTime.total ?? 0) / 1e6,
      output: readFileSync(outputPath, "utf8"),
      fileTimes: step.kind === "program" ? [{ file: [step.file, ...step.arguments].join(" "), seconds }] : readFileTimes(report),
      failedTests: readFailedTests(report),
    };
  } finally {
    closeSync(output);
    rmSync(directory, { recursive: true, force: true });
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
      const flags = [...BUN_TEST_FLAGS, ...(step.isTuned === true ? TUNED_BUN_TEST_FLAGS : [])];
      return [process.execPath, "test", ...flags, `--reporter-outfile=${reportPath}`, ...step.arguments];
    }
  }
}

export function checkResult(step: Step, exitCode: number, report: string, allowsSkips: boolean): Verdict {
  const exitFailure = exitCode === 0 ? null : `exit code ${exitCode}`;
  if (step.kind === "check") return { counts: NO_COUNTS, failure: exitFailure };

  const counts = step.kind === "bun-test" ? readJunitCounts(report) : readJsonCounts(report);
  if (counts === null) return { counts: { ...NO_COUNTS, failed: 1 }, failure: exitFailure ?? "wrote no test report" };
  if (counts.failed > 0) return { counts, failure: `${counts.failed} failed` };
  const fail = (failure: string): Verdict => ({ counts: { ...counts, failed: 1 }, failure });
  // The counts miss a file that fails to load, and a crash after the report is written.
  if (exitFailure !== null) return fail(exitFailure);
  if (counts.passed < step.passedMin) return fail(`${counts.passed} passed, expected at least ${step.passedMin}`);
  if (counts.skipped > 0 && !allowsSkips) return fail("the first tier may skip nothing; move the skipped tests to a .ci.test.ts file");
  return { counts, failure: null };
}
