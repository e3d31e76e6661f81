/**
 * Finds the command line that runs the package's server.
 *
 * Bun comes from the `@oven/bun-*` optional dependencies, which contain only the executable. The `bun` package would
 * need its install script, and npm may skip that. Nothing is downloaded or written here, so the package may be read-only.
 */
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { BUN_VERSION, CACHED_BUN, isRequiredBun, PACKAGE_ROOT } from "./bun-process.mjs";

const require = createRequire(import.meta.url);

/** Only the tarball has the bundle, so a clone never runs an outdated build. A clone and an install from git have the sources. */
const BUNDLE = join(PACKAGE_ROOT, "server", "cli", "main.js");
const SOURCES = join(PACKAGE_ROOT, "src", "cli", "main.ts");

function resolveOrNull(specifier) {
  try {
    return require.resolve(specifier);
  } catch {
    return null;
  }
}

/** Returns undefined if the required version is not installed. */
export function findBun() {
  if (process.versions.bun === BUN_VERSION) return process.execPath;
  const isWindows = process.platform === "win32";
  const platform = `${isWindows ? "windows" : process.platform}-${process.arch === "arm64" ? "aarch64" : process.arch}`;
  const installed = [
    `@oven/bun-${platform}/bin/${isWindows ? "bun.exe" : "bun"}`,
    `@oven/bun-${platform}-musl/bin/bun`,
    // If the project also depends on `bun`, that package's install script moves the executable here.
    "bun/bin/bun.exe",
  ].map(resolveOrNull);
  // After `npm start`, a clone has no optional dependencies.
  return [...installed, CACHED_BUN, "bun"].find((path) => path !== null && isRequiredBun(path));
}

/** Returns Bun, and the arguments that precede those of `pico`. */
export function findPicoOrExit() {
  const bun = findBun();
  if (bun === undefined) {
    process.stderr.write(
      `pico: cannot find Bun ${BUN_VERSION} for ${process.platform}-${process.arch}; ` +
        `reinstall picomq with optional dependencies (npm install --include=optional), or put Bun ${BUN_VERSION} on the PATH\n`,
    );
    process.exit(1);
  }
  const bunArguments = [
    // Like the compiled executable, ignore the configuration files in the user's directory.
    "--no-env-file",
    `--config=${join(PACKAGE_ROOT, "bin", "bunfig.toml")}`,
    "--no-install",
    // SIGKILL cannot be forwarded. Without this flag, the server would outlive a killed launcher and keep its lock.
    "--no-orphans",
    existsSync(BUNDLE) ? BUNDLE : SOURCES,
  ];
  return { bun, bunArguments };
}
