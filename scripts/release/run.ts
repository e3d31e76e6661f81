/**
 * Makes a release in `dist/release/`: an archive and a wheel for each platform, both npm packages, the Python client's wheel, and their
 * checksums. It publishes nothing.
 *
 *   npm run release [-- --platform NAME]
 *
 * A whole release is made on Linux x64, so that its archive holds the build that the tests run. One platform alone can be built on any
 * Linux or macOS.
 */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { writeArchive } from "./archive.ts";
import { hasOrderedBytecode } from "./bytecode.ts";
import { CHECKSUMS_NAME, checksumsOf } from "./checksums.ts";
import { signatureState } from "./mach-o.ts";
import { describedBunVersion } from "./notices.ts";
import { builtExecutable, IS_LINUX_X64, PLATFORMS, type Platform, RELEASE_DIRECTORY, ROOT } from "./platforms.ts";
import { findSizeProblem } from "./publish/release-files.ts";
import { writeServerWheel } from "./server-wheel.ts";
import { buildWheel } from "./wheel.ts";

const OWN_BUILD = join(ROOT, "dist/pico");

function fail(problem: string): never {
  console.error(`release: ${problem}`);
  process.exit(1);
}

async function run(...command: string[]): Promise<void> {
  const exitCode = await Bun.spawn(command, { cwd: ROOT, stdio: ["ignore", "inherit", "inherit"] }).exited;
  if (exitCode !== 0) fail(`${command.join(" ")} exited with ${exitCode}; see its output above`);
}

/** Returns undefined if the release is for all platforms. */
function chosenPlatform(): Platform | undefined {
  const choices = `--platform takes one of ${PLATFORMS.join(", ")}`;
  let names: string[] | undefined;
  try {
    names = parseArgs({ options: { platform: { type: "string", multiple: true } } }).values.platform;
  } catch {
    fail(`invalid arguments "${process.argv.slice(2).join(" ")}"; the usage is \`npm run release [-- --platform NAME]\`, and ${choices}`);
  }
  if (names === undefined) return undefined;
  const name = names.join(" ");
  return PLATFORMS.find((platform) => platform === name) ?? fail(`unknown platform "${name}"; ${choices}`);
}

async function checkBuilds(platforms: readonly Platform[]): Promise<void> {
  if (!(await hasOrderedBytecode([OWN_BUILD]))) {
    fail("dist/pico has no ordered bytecode; find out why `dist/pico serve` does not start and stop here");
  }
  if (platforms.includes("darwin-arm64") && signatureState(readFileSync(builtExecutable("darwin-arm64"))) !== "valid") {
    fail("the build for darwin-arm64 has no valid signature, so macOS would not start it; check this version of Bun");
  }
}

const onlyPlatform = chosenPlatform();
const platforms = onlyPlatform === undefined ? PLATFORMS : [onlyPlatform];
// Without the `--`, npm keeps the flag for itself, and passes it on as this variable.
if (onlyPlatform === undefined && process.env.npm_config_platform !== undefined) {
  fail("npm has taken --platform for itself; write `npm run release -- --platform NAME`");
}
if (process.platform === "win32") fail("this machine runs Windows; use WSL, where `--platform windows-x64` builds for Windows");
if (onlyPlatform === undefined && !IS_LINUX_X64) {
  fail("a release for all platforms needs Linux x64 with glibc; here, build one with `npm run release -- --platform NAME`");
}
if (platforms.includes("windows-x64") && Bun.which("zip") === null) fail("zip is missing; install it with `apt-get install zip`");
if (describedBunVersion() !== Bun.version) {
  const remedy = "update @types/bun, or list what Bun has added in scripts/release/bun-additions.ts";
  fail(`the notices describe Bun ${describedBunVersion()}, so they would be incomplete for Bun ${Bun.version}; ${remedy}`);
}

// The directory gets its name last, so a failed run leaves nothing that looks like a release.
const unfinished = `${RELEASE_DIRECTORY}.unfinished`;
for (const directory of [RELEASE_DIRECTORY, unfinished]) rmSync(directory, { recursive: true, force: true });
await run("./compile.sh", ...(onlyPlatform === undefined ? ["--all"] : ["--platform", onlyPlatform]));
await checkBuilds(platforms);
mkdirSync(unfinished);
await run("node", "scripts/pack.mjs", unfinished);
await buildWheel(unfinished).catch((error: Error) => fail(error.message));
await Promise.all(platforms.map((platform) => writeArchive(platform, unfinished)));
for (const platform of platforms) {
  const wheel = await writeServerWheel(platform, unfinished).catch((error: Error) => fail(error.message));
  const sizeProblem = findSizeProblem(wheel);
  if (sizeProblem !== null) fail(sizeProblem);
}
const checksums = checksumsOf(unfinished);
writeFileSync(join(unfinished, CHECKSUMS_NAME), checksums);
renameSync(unfinished, RELEASE_DIRECTORY);

const build = (await Bun.$`${OWN_BUILD} --version`.text()).trim();
console.log(`\n${checksums}\n${build} is in ${RELEASE_DIRECTORY}`);
if (onlyPlatform !== undefined) console.log(`It has only ${onlyPlatform}, so it cannot be published.`);
else if (build.includes("-dirty")) console.log("The working tree has uncommitted changes, so do not publish this build.");
