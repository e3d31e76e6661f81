/** Extracts the sources of a release from the git history. They run with this checkout's Bun and packages. */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { THIS_CHECKOUT } from "./checkout.ts";

/** Version 0.1.0. */
const FIRST_RELEASE = "a2dadda";
/** The release that added topics, groups, subscriptions and Kafka. */
export const SECOND_RELEASE = "39045c5";
/** The release that added queues, transactions, compaction and tables. */
export const THIRD_RELEASE = "717123b1";

export const RELEASE_MISSING = `the git history lacks the released commits ${FIRST_RELEASE}, ${SECOND_RELEASE} and ${THIRD_RELEASE}; use a full clone`;

export interface Release extends Disposable {
  /** The command that runs the release's `pico`. */
  readonly program: readonly string[];
}

/** The later releases descend from the first, so a history that has the first has them all. */
export function isReleaseThere(): boolean {
  return Bun.which("git") !== null && Bun.spawnSync(["git", "cat-file", "-e", `${FIRST_RELEASE}^{commit}`], { cwd: THIS_CHECKOUT }).success;
}

export async function extractRelease(commit = FIRST_RELEASE): Promise<Release> {
  if (!isReleaseThere()) throw new Error(RELEASE_MISSING);
  const directory = mkdtempSync(join(tmpdir(), "pico-release-"));
  await Bun.$`git -C ${THIS_CHECKOUT} archive ${commit} src public package.json tsconfig.json | tar -x -C ${directory}`;
  symlinkSync(join(THIS_CHECKOUT, "node_modules"), join(directory, "node_modules"));
  return {
    program: [process.execPath, join(directory, "src/cli/main.ts")],
    [Symbol.dispose]: () => rmSync(directory, { recursive: true, force: true }),
  };
}
