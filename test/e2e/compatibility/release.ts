/** Extracts the sources of the release from the git history. They run with this checkout's Bun and packages. */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { THIS_CHECKOUT } from "./checkout.ts";

/** Version 0.1.0. */
const RELEASED_COMMIT = "a2dadda";

export const RELEASE_MISSING = `the git history lacks the released commit ${RELEASED_COMMIT}; use a full clone`;

export interface Release extends Disposable {
  /** The command that runs the release's `pico`. */
  readonly program: readonly string[];
}

export function isReleaseThere(): boolean {
  return (
    Bun.which("git") !== null && Bun.spawnSync(["git", "cat-file", "-e", `${RELEASED_COMMIT}^{commit}`], { cwd: THIS_CHECKOUT }).success
  );
}

export async function extractRelease(): Promise<Release> {
  if (!isReleaseThere()) throw new Error(RELEASE_MISSING);
  const directory = mkdtempSync(join(tmpdir(), "pico-release-"));
  await Bun.$`git -C ${THIS_CHECKOUT} archive ${RELEASED_COMMIT} src public package.json tsconfig.json | tar -x -C ${directory}`;
  symlinkSync(join(THIS_CHECKOUT, "node_modules"), join(directory, "node_modules"));
  return {
    program: [process.execPath, join(directory, "src/cli/main.ts")],
    [Symbol.dispose]: () => rmSync(directory, { recursive: true, force: true }),
  };
}
