/** Checks and runs Bun from Node, for the `pico` command and for scripts/bootstrap.mjs. Has no dependencies. */
import { spawn, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

export const PACKAGE_ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
export const BUN_VERSION = JSON.parse(readFileSync(join(PACKAGE_ROOT, "package.json"), "utf8")).engines.bun;
/** Where `scripts/bootstrap.mjs` installs Bun in a clone. */
export const CACHED_BUN_DIRECTORY = join(PACKAGE_ROOT, ".cache", `bun-${BUN_VERSION}`);
export const CACHED_BUN = join(CACHED_BUN_DIRECTORY, "node_modules", "bun", "bin", "bun.exe");

const FORWARDED_SIGNALS = process.platform === "win32" ? ["SIGINT", "SIGTERM"] : ["SIGINT", "SIGTERM", "SIGHUP"];

/** Whether `path` runs on this machine and is the Bun version that the project is built and tested with. */
export function isRequiredBun(path) {
  const result = spawnSync(path, ["--version"], { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] });
  return result.status === 0 && result.stdout.trim() === BUN_VERSION;
}

/** Runs Bun with this process's standard streams, forwards signals to it, and exits with the code that a shell would report. */
export function runBun(bun, bunArguments, env = process.env) {
  // Registered first, so that a signal during the spawn cannot end this process and leave the child behind.
  for (const signal of FORWARDED_SIGNALS) process.on(signal, () => child.kill(signal));
  const child = spawn(bun, bunArguments, { stdio: "inherit", env });
  child.on("error", (error) => {
    process.stderr.write(`cannot run ${bun}: ${error.message}\n`);
    process.exit(1);
  });
  child.on("exit", (code, signal) => {
    process.exit(signal === null ? (code ?? 1) : 128 + (constants.signals[signal] ?? 0));
  });
}
