/** Reports the pass and fail counts of a standalone suite to the test runner. */
import { writeFileSync } from "node:fs";

/** The maximum number of problems to print per failed case. */
const PROBLEMS_SHOWN = 20;

/** Counts the passed and failed cases of a suite, and prints the problems of each failed case. */
export class SuiteVerdicts {
  #passed = 0;
  #failed = 0;

  get failed(): number {
    return this.#failed;
  }

  /** Records a case, which passes if it has no problems. */
  judge(name: string, problems: readonly string[]): void {
    if (problems.length === 0) {
      this.#passed += 1;
      return;
    }
    this.#failed += 1;
    console.log(`FAILED ${name}: ${problems.length} ${problems.length === 1 ? "problem" : "problems"}`);
    for (const problem of problems.slice(0, PROBLEMS_SHOWN)) console.log(`  ${problem}`);
  }

  /** Calls `closeSuite` with the counts. */
  close(): number {
    return closeSuite(this.#passed, this.#failed);
  }
}

/** Prints the summary line, and writes the counts to the file named by `PICO_TEST_REPORT`. Returns the exit code. */
export function closeSuite(passed: number, failed: number, skipped = 0): number {
  console.log(`${passed} passed, ${failed} failed${skipped === 0 ? "" : `, ${skipped} skipped`}`);
  const reportPath = process.env.PICO_TEST_REPORT;
  if (reportPath !== undefined) writeFileSync(reportPath, JSON.stringify({ passed, failed, skipped }));
  return failed === 0 ? 0 : 1;
}
