/**
 * Makes a release in `dist/release/`: an archive and a wheel for each platform, both npm packages, the Python client's wheel, and their
 * checksums. It publishes nothing.
 *
 *   npm run release
 *
 * It runs on Debian or Ubuntu for x64, because the archive for Linux x64 holds this machine's own build.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeArchive } from "./archive.ts";
import { hasOrderedBytecode } from "./bytecode.ts";
import { signatureState } from "./mach-o.ts";
import { describedBunVersion } from "./notices.ts";
import { builtExecutable, CHECKSUMS_NAME, PLATFORMS, RELEASE_DIRECTORY, ROOT } from "./platforms.ts";
import { writeServerWheel } from "./server-wheel.ts";
import { buildWheel } from "./wheel.ts";

function fail(problem: string): never {
  console.error(`release: ${problem}`);
  process.exit(1);
}

async function run(...command: string[]): Promise<void> {
  const exitCode = await Bun.spawn(command, { cwd: ROOT, stdio: ["ignore", "inherit", "inherit"] }).exited;
  if (exitCode !== 0) fail(`${command.join(" ")} exited with ${exitCode}; see its output above`);
}

async function checkBuilds(): Promise<void> {
  if (!(await hasOrderedBytecode([builtExecutable("linux-x64")]))) {
    fail("dist/pico has no ordered bytecode; find out why `dist/pico serve` does not start and stop here");
  }
  if (signatureState(readFileSync(builtExecutable("darwin-arm64"))) !== "valid") {
    fail("the build for darwin-arm64 has no valid signature, so macOS would not start it; check this version of Bun");
  }
}

/** In the format of `sha256sum`. */
function checksumsOf(directory: string): string {
  return readdirSync(directory)
    .sort()
    .map((name) => `${Bun.CryptoHasher.hash("sha256", readFileSync(join(directory, name)), "hex")}  ${name}\n`)
    .join("");
}

if (process.platform !== "linux" || process.arch !== "x64") {
  fail(`this machine is ${process.platform} ${process.arch}; make a release on Debian or Ubuntu for x64`);
}
if (Bun.which("zip") === null) fail("zip is missing; install it with `apt-get install zip`");
if (describedBunVersion() !== Bun.version) {
  const remedy = "update @types/bun, or list what Bun has added in scripts/release/bun-additions.ts";
  fail(`the notices describe Bun ${describedBunVersion()}, so they would be incomplete for Bun ${Bun.version}; ${remedy}`);
}

// The directory gets its name last, so a failed run leaves nothing that looks like a release.
const unfinished = `${RELEASE_DIRECTORY}.unfinished`;
for (const directory of [RELEASE_DIRECTORY, unfinished]) rmSync(directory, { recursive: true, force: true });
await run("./compile.sh", "--all");
await checkBuilds();
mkdirSync(unfinished);
await run("node", "scripts/pack.mjs", unfinished);
await buildWheel(unfinished).catch((error: Error) => fail(error.message));
await Promise.all(PLATFORMS.map((platform) => writeArchive(platform, unfinished)));
await Promise.all(PLATFORMS.map((platform) => writeServerWheel(platform, unfinished))).catch((error: Error) => fail(error.message));
const checksums = checksumsOf(unfinished);
writeFileSync(join(unfinished, CHECKSUMS_NAME), checksums);
renameSync(unfinished, RELEASE_DIRECTORY);

const build = (await Bun.$`${builtExecutable("linux-x64")} --version`.text()).trim();
console.log(`\n${checksums}\n${build} is in ${RELEASE_DIRECTORY}`);
if (build.includes("-dirty")) console.log("The working tree has uncommitted changes, so do not publish this build.");
