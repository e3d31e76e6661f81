/** What the tests of real systems need from the machine. */
import { describe } from "bun:test";
import { allowSkip } from "../../support/allow-skip.ts";

/** A first run installs the system, and may compile MinIO. */
export const SET_UP_MS_MAX = 3_600_000;
export const SYSTEM_TEST_MS_MAX = 1_800_000;

function findObstacle(programs: readonly string[]): string | null {
  if (process.platform !== "linux" || process.getuid?.() !== 0) return "it needs root on Linux";
  const missing = programs.filter((program) => Bun.which(program) === null);
  return missing.length === 0 ? null : `it needs ${missing.join(", ")}`;
}

/** Like `describe`, for tests that need root and these programs. Without them, the tests are skipped, or fail if `CI` is set. */
export function describeAsRoot(name: string, programs: readonly string[], define: () => void): void {
  const obstacle = findObstacle(["unshare", ...programs]);
  if (obstacle !== null) console.log(`skipped: ${allowSkip(`${name}: ${obstacle}`)}`);
  describe.skipIf(obstacle !== null)(name, define);
}
