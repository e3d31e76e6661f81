/**
 * Makes a fresh clone runnable on a machine that has only Node and npm (or only Bun), then runs a program in it.
 * This is plain JavaScript for Node 18 and later, with no dependencies, because it runs before anything is installed.
 *
 *   node scripts/bootstrap.mjs                      install what is missing
 *   node scripts/bootstrap.mjs --print-bun          install, then print the path of Bun
 *   node scripts/bootstrap.mjs FILE [ARGUMENT...]   install, then run `bun run FILE ARGUMENT...`
 *
 * It first finds or installs the required Bun version, then installs the packages in `bun.lock`. Both steps are skipped
 * once done, so later starts need no network. Progress goes to stderr, because stdout belongs to the program.
 *
 * package.json starts this file with `exec`. npm sends signals to the intermediate shell, which would otherwise die
 * and leave the program running. `cmd.exe` has no `exec`, so on Windows run this file directly.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { BUN_VERSION, isRequiredBun, PACKAGE_ROOT, runBun } from "../bin/bun-process.mjs";

const isWindows = process.platform === "win32";
const bunDirectory = join(PACKAGE_ROOT, ".cache", `bun-${BUN_VERSION}`);
const cachedBun = join(bunDirectory, "node_modules", "bun", "bin", "bun.exe");

class BootstrapError extends Error {}

function log(text) {
  process.stderr.write(`bootstrap: ${text}\n`);
}

/** Runs a command with its output on stderr. If it fails, the error includes `remedy`. */
function runStep(command, commandArguments, options, remedy) {
  const result = spawnSync(command, commandArguments, { stdio: ["ignore", 2, 2], ...options });
  if (result.error) throw new BootstrapError(`cannot run ${command}: ${result.error.message}; ${remedy}`);
  if (result.status !== 0) throw new BootstrapError(`${command} ${commandArguments[0]} failed; ${remedy}`);
}

/** Returns the path of the required Bun version, installing it under `.cache/` if the machine does not have it. */
function ensureBun() {
  if (process.versions.bun === BUN_VERSION) return process.execPath;
  if (existsSync(cachedBun) && isRequiredBun(cachedBun)) return cachedBun;
  if (isRequiredBun("bun")) return "bun";
  installBun();
  return cachedBun;
}

/**
 * Installs npm's `bun` package. Its install script puts the executable in place, but npm may skip install scripts, so
 * this runs the script itself and checks the result. The directory is renamed into place last, so an interrupted
 * install is never mistaken for a complete one.
 */
function installBun() {
  log(`installing Bun ${BUN_VERSION} into ${relative(process.cwd(), bunDirectory) || bunDirectory}`);
  const staging = `${bunDirectory}.${process.pid}`;
  mkdirSync(staging, { recursive: true });
  try {
    writeFileSync(join(staging, "package.json"), '{ "private": true }\n');
    // The prefix is relative, because the shell that npm needs on Windows would split a path with spaces.
    const npmArguments = ["install", "--prefix", ".", "--no-package-lock", "--no-save", "--ignore-scripts", "--no-audit", "--no-fund"];
    // `npm pack --dry-run` passes its setting down to this npm through the environment.
    runNpm([...npmArguments, "--no-dry-run", `bun@${BUN_VERSION}`], staging);
    const bunPackage = join(staging, "node_modules", "bun");
    runStep(process.execPath, ["install.js"], { cwd: bunPackage }, "see its output above");
    if (!isRequiredBun(join(bunPackage, "bin", "bun.exe"))) {
      throw new BootstrapError(
        `the installed Bun does not run on this machine; install Bun ${BUN_VERSION} manually and put it on the PATH`,
      );
    }
    rmSync(bunDirectory, { recursive: true, force: true });
    renameSync(staging, bunDirectory);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

/** Runs the npm that started this process, or else the one on the PATH. */
function runNpm(npmArguments, cwd) {
  const remedy = `check that npm can reach its registry, or install Bun ${BUN_VERSION} manually and put it on the PATH`;
  const npmScript = process.env.npm_execpath;
  if (npmScript !== undefined && /npm-cli\.c?js$/.test(npmScript)) {
    runStep(process.execPath, [npmScript, ...npmArguments], { cwd }, remedy);
  } else {
    runStep("npm", npmArguments, { cwd, shell: isWindows }, remedy);
  }
}

/** Installs the packages in the lock file, unless an earlier run recorded that it installed the same ones. */
function ensurePackages(bun) {
  const stampPath = join(PACKAGE_ROOT, "node_modules", ".installed");
  const hash = createHash("sha256").update(`${process.platform} ${process.arch} ${BUN_VERSION}\n`);
  for (const file of ["package.json", "bun.lock"]) hash.update(readFileSync(join(PACKAGE_ROOT, file)));
  const stamp = hash.digest("hex");
  if (existsSync(stampPath) && readFileSync(stampPath, "utf8") === stamp) return;
  log("installing packages");
  const remedy = "check the network; if package.json changed, run `bun install` to update bun.lock";
  // `--ignore-scripts` skips `prepare`: running from a clone does not need the compiled client.
  runStep(bun, ["install", "--frozen-lockfile", "--ignore-scripts"], { cwd: PACKAGE_ROOT }, remedy);
  linkBun(bun);
  writeFileSync(stampPath, stamp);
}

/** Links the cached Bun into node_modules/.bin, where package scripts and editors look for executables. */
function linkBun(bun) {
  if (isWindows || bun !== cachedBun) return;
  const binDirectory = join(PACKAGE_ROOT, "node_modules", ".bin");
  mkdirSync(binDirectory, { recursive: true });
  rmSync(join(binDirectory, "bun"), { force: true });
  symlinkSync(relative(binDirectory, bun), join(binDirectory, "bun"));
}

try {
  const bun = ensureBun();
  ensurePackages(bun);
  const [first, ...rest] = process.argv.slice(2);
  if (first === "--print-bun") process.stdout.write(`${bun}\n`);
  else if (first !== undefined) runBun(bun, ["run", resolve(PACKAGE_ROOT, first), ...rest]);
} catch (error) {
  if (!(error instanceof BootstrapError)) throw error;
  log(error.message);
  process.exit(1);
}
