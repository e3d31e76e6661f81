/**
 * Runs one tier of tests (see `test-steps.ts`). It prints a line for each step as it ends, with the details if it has failed.
 * At the end it repeats the failures, and prints the totals.
 *
 *   bun scripts/test.ts [--tier=first|second|long] [--step=NAME]... [--all] [--no-build] [--slowest]
 *   bun scripts/test.ts --changed [--tier=second]
 *   bun scripts/test.ts BUN_TEST_ARGUMENT...
 *
 * `--step` runs only the steps whose names contain NAME, `--no-build` uses `dist/pico` as it is, and `--slowest` lists the slowest
 * files and steps. `--changed` runs the first-tier tests of the folders that have changed, and with `--tier=second` those of both
 * tiers. Other arguments go to `bun test`, as in `npm test -- test/cli -t precedence`. These two forms build nothing, and
 * their tests run the sources.
 *
 * A step that has `paths` is left out if it has passed with the same files before (`test-passes.ts`), unless `--all` or `--step` asks for it.
 *
 * The steps of a stage run concurrently (see `test-lanes.ts`). Every step runs, even after a failure.
 *
 * `PICO_TEST_TOTALS` names a file that accumulates the counts across several runs in one CI job. With
 * `PICO_TEST_CLOSING=later`, the counts are saved there instead of printed. Otherwise the totals include the saved counts.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, posix } from "node:path";
import { findChangedFiles, findUntested, selectTests } from "./test-changes.ts";
import { findTestFiles, ROOT, type Tier } from "./test-files.ts";
import { runInLanes } from "./test-lanes.ts";
import { formatCostliestSteps, formatFailedStep, formatFailure, formatSlowestFiles, formatStepLine } from "./test-output.ts";
import { PASSES_FILE, Passes } from "./test-passes.ts";
import { runStep, type StepResult } from "./test-process.ts";
import { addCounts, formatCounts, NO_COUNTS, readJsonCounts } from "./test-report.ts";
import { asPath, type BunTestStep, type Stage, type Step, tuned } from "./test-step.ts";
import { build, stages } from "./test-steps.ts";

const EXECUTABLE = join(ROOT, "dist/pico");
const NAME_FLAG = /^(-t|--test-name-pattern)$/;
const USAGE = `usage: npm test -- [--tier=first|second|long] [--step=NAME]... [--all] [--no-build] [--slowest]
       npm test -- PATH... [-t NAME] [FLAGS OF BUN TEST]
       npm run test:changed -- [--tier=second]`;

interface Options {
  tier: Tier;
  stepNames: string[];
  runsAll: boolean;
  builds: boolean;
  listsSlowest: boolean;
  isChangedOnly: boolean;
  bunTestArguments: string[];
}

const stopper = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => stopper.abort(signal));

process.exit(await main(readOptions(process.argv.slice(2))));

async function main(options: Options): Promise<number> {
  const isSelection = options.isChangedOnly || options.bunTestArguments.length > 0;
  const results = isSelection ? await runSelection(options) : await runTier(options);
  if (options.listsSlowest) console.log(`\n${formatSlowestFiles(results)}\n\n${formatCostliestSteps(results)}`);
  // Failures come last, because people read a log from the bottom.
  const failed = results.filter(({ failure }) => failure !== null);
  for (const result of failed) console.log(`\n${formatFailure(result, options.tier)}`);
  if (failed.length > 0) console.log(`\n${failed.map(formatFailedStep).join("\n")}`);
  printTotals(results);
  return failed.length === 0 && !stopper.signal.aborted ? 0 : 1;
}

function readOptions(words: readonly string[]): Options {
  const options: Options = {
    tier: "first",
    stepNames: [],
    runsAll: false,
    builds: true,
    listsSlowest: false,
    isChangedOnly: false,
    bunTestArguments: [],
  };
  for (const word of words) {
    const value = word.slice(word.indexOf("=") + 1);
    if (word.startsWith("--tier=")) options.tier = readTier(value);
    else if (word.startsWith("--step=")) options.stepNames.push(value);
    else if (word === "--all") options.runsAll = true;
    else if (word === "--no-build") options.builds = false;
    else if (word === "--slowest") options.listsSlowest = true;
    else if (word === "--changed") options.isChangedOnly = true;
    else options.bunTestArguments.push(word);
  }
  checkSelection(options);
  return options;
}

/** Bun ignores a flag that it does not know, and a path that does not exist if another does. */
function checkSelection({ tier, stepNames, isChangedOnly, bunTestArguments: words }: Options): void {
  const isTierRun = stepNames.length > 0 || (isChangedOnly ? tier === "long" : tier !== "first");
  const formCount = [isTierRun, isChangedOnly, words.length > 0].filter(Boolean).length;
  const isPath = (word: string, at: number): boolean => /^(\.\/)?test\//.test(word) && !NAME_FLAG.test(words[at - 1] ?? "");
  const selectsTests = words.some((word) => !word.startsWith("-") || NAME_FLAG.test(word.split("=")[0] ?? ""));
  const isMistyped = words.includes("--step") || words.includes("--tier") || (words.length > 0 && !selectsTests);
  if (formCount > 1 || isMistyped) exitWithUsageError(USAGE);
  const testFiles = findTestFiles("test");
  const unknown = words.filter(isPath).find((path) => !testFiles.some((file) => file.includes(path.replace(/^\.\//, ""))));
  if (unknown !== undefined) exitWithUsageError(`no test file matches "${unknown}"`);
}

function readTier(name: string): Tier {
  if (name === "first" || name === "second" || name === "long") return name;
  return exitWithUsageError(`invalid --tier "${name}": expected first, second or long`);
}

function exitWithUsageError(message: string): never {
  console.error(message);
  process.exit(2);
}

async function runSelection({ tier, isChangedOnly, bunTestArguments }: Options): Promise<StepResult[]> {
  const steps = isChangedOnly ? stepsOfChangedFolders(tier) : [selection("selected tests", withoutLongTests(bunTestArguments))];
  if (steps.length === 0) console.log(`no folder with ${tier}-tier tests has changed`);
  return runStage(steps, (step) => runAndPrint(step, null, true));
}

function stepsOfChangedFolders(lastTier: Tier): Step[] {
  const tiers: Tier[] = lastTier === "second" ? ["first", "second"] : ["first"];
  const [changedFiles, testFiles] = [findChangedFiles(), findTestFiles("test")];
  const untested = findUntested(changedFiles, testFiles, tiers);
  if (untested.length > 0) console.log(`this runs no test for the following; npm test or .ci/run does:\n  ${untested.join("\n  ")}`);
  const filesByFolder = Map.groupBy(selectTests(changedFiles, testFiles, tiers), (file) => posix.dirname(file));
  return [...filesByFolder].map(([folder, files]) => tuned(selection(folder, files.map(asPath))));
}

/** A test of the long tier runs only if an argument names it. */
function withoutLongTests(words: readonly string[]): readonly string[] {
  return words.some((word) => word.includes(".long.")) ? words : [...words, "--path-ignore-patterns=**/*.long.test.ts"];
}

function selection(name: string, words: readonly string[]): BunTestStep {
  return { kind: "bun-test", name, arguments: words, passedMin: 1, minutesMax: 60, isSelection: true };
}

async function runTier({ tier, stepNames, runsAll, builds }: Options): Promise<StepResult[]> {
  const names = [build, ...stages[tier].flat()].map(({ name }) => name);
  const unknown = stepNames.find((text) => !names.some((name) => name.includes(text)));
  if (unknown !== undefined) exitWithUsageError(`invalid --step "${unknown}": the ${tier} tier has these steps:\n  ${names.join("\n  ")}`);
  const passes = new Passes(tier === "second" ? stages.second.flat() : []);
  const isChosen = (step: Step): boolean =>
    stepNames.length === 0 ? runsAll || passes.isDue(step) : stepNames.some((text) => step.name.includes(text));
  const unchanged = stepNames.length === 0 ? stages[tier].flat().filter((step) => !isChosen(step)) : [];
  for (const { name } of unchanged) console.log(`same  ${name} (it has passed with these files)`);

  const allowsSkips = tier !== "first" || process.platform !== "linux";
  // A tier takes many minutes, in which a failure can already be looked into.
  const runAndExplain = async (step: Step, executable: string | null): Promise<StepResult> => {
    const result = await runAndPrint(step, executable, allowsSkips);
    if (result.failure !== null && !stopper.signal.aborted) console.log(`\n${formatFailure(result, tier)}\n`);
    return result;
  };
  const building = Promise.all(builds ? [runAndExplain(build, null)] : []);
  const run = async (step: Step): Promise<StepResult> => {
    if (step.runsSources === true) return runAndExplain(step, null);
    await building;
    return runAndExplain(step, EXECUTABLE);
  };
  const results: StepResult[] = [];
  for (const stage of stages[tier]) results.push(...(await runStage(stage.filter(isChosen), run)));
  // Without a new build, the steps may have run an executable of other sources.
  const [built] = await building;
  if (tier === "second" && built?.failure === null && !stopper.signal.aborted) {
    // Unless `CI` is set, a test whose program is not installed is skipped instead of failing.
    const isComplete = ({ counts }: StepResult): boolean => Boolean(process.env.CI) || counts.skipped === 0;
    const endings = results.map((result) => ({ step: result.step, hasPassed: result.failure === null && isComplete(result) }));
    if (passes.save(endings)) console.log(`${PASSES_FILE} has changed; commit it, so that the steps that have passed need not run again`);
  }
  return [...(await building), ...results];
}

async function runStage(stage: Stage, run: (step: Step) => Promise<StepResult>): Promise<StepResult[]> {
  const results: StepResult[] = [];
  await runInLanes(stage, async (step) => {
    if (!stopper.signal.aborted) results.push(await run(step));
  });
  return results;
}

async function runAndPrint(step: Step, executable: string | null, allowsSkips: boolean): Promise<StepResult> {
  const result = await runStep(step, { executable, allowsSkips, signal: stopper.signal });
  console.log(formatStepLine(result));
  return result;
}

function printTotals(results: readonly StepResult[]): void {
  let total = results.reduce((sum, { counts }) => addCounts(sum, counts), NO_COUNTS);
  const totalsPath = process.env.PICO_TEST_TOTALS;
  if (totalsPath !== undefined && existsSync(totalsPath)) {
    total = addCounts(total, readJsonCounts(readFileSync(totalsPath, "utf8")) ?? NO_COUNTS);
  }
  if (totalsPath !== undefined && process.env.PICO_TEST_CLOSING === "later") writeFileSync(totalsPath, JSON.stringify(total));
  else console.log(`\n${formatCounts(total)}`);
}
