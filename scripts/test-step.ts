/** The kinds of test step, and the functions that declare them. */
import { findTestFiles, isWithin, type Tier, tierOf } from "./test-files.ts";

interface StepBase {
  /** Shown next to the step's counts, and matched by `--step`. */
  readonly name: string;
  /** The usual upper bound of its duration. A step that takes twice as long is taken to hang, and is stopped. */
  readonly minutesMax: number;
  /** True for a step that mostly computes. It uses the CPU time that the others leave while they wait. */
  readonly isBackground?: boolean;
  /** True for a step that starts during the build. Any `pico` process of its tests runs the sources. */
  readonly runsSources?: boolean;
  /** True if its Bun processes get settings that save CPU time in a short run. Otherwise they run as in production. */
  readonly isTuned?: boolean;
  /** If given, the step runs only if a file in these paths has changed since it last passed (`test-passes.ts`). */
  readonly paths?: readonly string[];
}

/** Test files of `bun:test`. */
export interface BunTestStep extends StepBase {
  readonly kind: "bun-test";
  /** The arguments of `bun test`. */
  readonly arguments: readonly string[];
  /** The step fails if fewer tests pass, so that a suite cannot shrink unnoticed. At least 1. */
  readonly passedMin: number;
  /** True if the step belongs to no tier, because the user chose its tests. */
  readonly isSelection?: boolean;
}

/**
 * A TypeScript program that counts its own tests: before it exits it writes
 * `{"passed": N, "failed": N, "skipped": N}` to the file that `PICO_TEST_REPORT` names, and it exits with
 * 0 only if none failed.
 */
export interface ProgramStep extends StepBase {
  readonly kind: "program";
  readonly file: string;
  readonly arguments: readonly string[];
  /** The step fails if fewer tests pass. */
  readonly passedMin: number;
}

/** A command that passes if it exits with 0. It adds nothing to the counts. */
export interface CheckStep extends StepBase {
  readonly kind: "check";
  readonly command: readonly string[];
}

export type Step = BunTestStep | ProgramStep | CheckStep;

/** Steps that run concurrently. */
export type Stage = readonly Step[];

export function program(name: string, file: string, args: readonly string[], passedMin: number, minutesMax: number): ProgramStep {
  return { kind: "program", name, file, arguments: args, passedMin, minutesMax };
}

export function check(name: string, command: readonly string[], minutesMax: number): CheckStep {
  return { kind: "check", name, command, minutesMax };
}

export function tuned(step: Step): Step {
  return { ...step, isTuned: true };
}

export function onChangeOf(paths: readonly string[], step: Step): Step {
  return { ...step, paths };
}

/** Returns a function that declares a step with this tier's test files in some folders. A folder that starts with `!` is left out. */
export function testsOfTier(tier: Tier): (name: string, folders: readonly string[], passedMin: number, minutesMax: number) => BunTestStep {
  return (name, folders, passedMin, minutesMax) => {
    const included = folders.filter((folder) => !folder.startsWith("!"));
    const excluded = folders.filter((folder) => folder.startsWith("!")).map((folder) => folder.slice(1));
    const files = included
      .flatMap(findTestFiles)
      .filter((file) => tierOf(file) === tier && !excluded.some((folder) => isWithin(file, folder)));
    // Without arguments, Bun would run every test.
    if (files.length === 0) throw new Error(`the step "${name}" has no test files of the ${tier} tier in ${folders.join(", ")}`);
    return { kind: "bun-test", name, arguments: files.map(asPath), passedMin, minutesMax, isTuned: tier !== "long" };
  };
}

/** Without "./", Bun takes a word as a filter, which also matches longer names. */
export function asPath(file: string): string {
  return `./${file}`;
}
