/**
 * Finds the command line that runs the package's sources.
 *
 * Bun comes from the `@oven/bun-*` optional dependencies, which contain only the executable. The `bun` package would
 * need its install script, and npm may skip that. Nothing is downloaded or written here, so the package may be read-only.
 */
import { createRequire } from "node:module";
import { join } from "node:path";
import { BUN_VERSION, isRequiredBun, PACKAGE_ROOT } from "./bun-process.mjs";

const require = createRequire(import.meta.url);

function resolveOrNull(specifier) {
  try {
    return require.resolve(specifier);
  } catch {
    return null;
  }
}

function findBun() {
  if (process.versions.bun === BUN_VERSION) return process.execPath;
  const isWindows = process.platform === "win32";
  const platform = `${isWindows ? "windows" : process.platform}-${process.arch === "arm64" ? "aarch64" : process.arch}`;
  const installed = [
    `@oven/bun-${platform}/bin/${isWindows ? "bun.exe" : "bun"}`,
    `@oven/bun-${platform}-musl/bin/bun`,
    // If the project also depends on `bun`, that package's install script moves the executable here.
    "bun/bin/bun.exe",
  ].map(resolveOrNull);
  return [...installed, "bun"].find((path) => path !== null && isRequiredBun(path));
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
    join(PACKAGE_ROOT, "src", "cli", "main.ts"),
  ];
  return { bun, bunArguments };
}
