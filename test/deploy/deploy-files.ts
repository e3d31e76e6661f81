/** Reads the files that PicoMQ ships for deployments, and runs the linters that check them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

export const ROOT = join(import.meta.dir, "../..");

export function readShipped(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

/** Returns whether to skip the tests that need `program`. With `CI` set, they run and fail instead. */
export function isMissing(program: string): boolean {
  const isSkipped = Bun.which(program) === null && process.env.CI === undefined;
  if (isSkipped) console.log(`skipped: checks of deploy/ that need ${program}`);
  return isSkipped;
}

/** Runs a command in the repository's root. The output is stdout followed by stderr. */
export async function run(command: readonly string[], env = process.env): Promise<{ exitCode: number; output: string }> {
  const child = Bun.spawn([...command], { cwd: ROOT, env, stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, output: output + errors };
}
