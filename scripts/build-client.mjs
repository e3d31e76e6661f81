/**
 * Compiles `picomq/client` to JavaScript and type declarations in dist/client. npm runs this as the `prepare` script,
 * before `npm pack` and during an install from git, so it must work with Node alone.
 */
import { spawnSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { PACKAGE_ROOT } from "../bin/bun-process.mjs";

function run(...nodeArguments) {
  // Output goes to stderr, because `npm pack` prints its result on stdout.
  const { status } = spawnSync(process.execPath, nodeArguments, { cwd: PACKAGE_ROOT, stdio: ["ignore", 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}

const compiler = join(PACKAGE_ROOT, "node_modules", "typescript", "bin", "tsc");
if (!existsSync(compiler)) run(join("scripts", "bootstrap.mjs"));
// Otherwise the output of sources that no longer exist would be packed.
rmSync(join(PACKAGE_ROOT, "dist", "client"), { recursive: true, force: true });
// The test suite checks the types; an install only needs the output.
run(compiler, "--project", join("src", "client"), "--noCheck");
