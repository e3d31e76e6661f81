/**
 * Adds the server to the directory from which the tarball of `picomq` is packed. `server/` gets its code with all its dependencies, and
 * its static files. The notices of those dependencies go next to it.
 *
 *   node scripts/bootstrap.mjs scripts/release/bundle-server.ts DIRECTORY
 */
import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, posix, relative, resolve, sep } from "node:path";
import { ENTRY_POINTS } from "../../src/io/entry-points.ts";
import { PUBLIC_DIRECTORY } from "../../src/io/storage/file/embedded-assets.ts";
import { copyThirdPartyFiles } from "../stage-packages.ts";
import { bundleNotices, NOTICES_NAME } from "./notices.ts";
import { ROOT } from "./platforms.ts";

const [argument] = process.argv.slice(2);
if (argument === undefined) throw new Error("usage: bundle-server.ts DIRECTORY");
const packageDirectory = resolve(argument);
const serverDirectory = join(packageDirectory, "server");

/** The bundler writes the paths from the map to this clone. With paths inside the package, a stack trace is the same on every machine. */
function relocateSources(mapFile: string): void {
  const map: { sources: string[] } = JSON.parse(readFileSync(mapFile, "utf8"));
  const toPackage = relative(dirname(mapFile), packageDirectory);
  map.sources = map.sources.map((source) => {
    const inClone = relative(ROOT, resolve(dirname(mapFile), source));
    return join(toPackage, inClone).replaceAll(sep, posix.sep);
  });
  writeFileSync(mapFile, JSON.stringify(map));
}

/** Names the commit as compile.sh does. */
function describeCommit(): string {
  const head = spawnSync("git", ["rev-parse", "--short=12", "HEAD"], { cwd: ROOT, encoding: "utf8" });
  if (head.status !== 0) return "unknown";
  const changes = spawnSync("git", ["status", "--porcelain"], { cwd: ROOT, encoding: "utf8" });
  return head.stdout.trim() + (changes.stdout === "" ? "" : "-dirty");
}

// The paths in the list of modules are relative to the working directory.
process.chdir(ROOT);
// As in compile.sh, identifiers are not minified, and a module behind `import()` is loaded only when it is needed.
const { metafile, outputs } = await Bun.build({
  entrypoints: [...ENTRY_POINTS],
  root: "src",
  outdir: serverDirectory,
  target: "bun",
  splitting: true,
  sourcemap: "linked",
  metafile: true,
  define: { "process.env.NODE_ENV": '"production"', PICO_BUNDLED: "true", PICO_COMMIT: JSON.stringify(describeCommit()) },
});
if (metafile === undefined) throw new Error("the bundler returned no list of modules, so the notices cannot be written");

for (const { kind, path } of outputs) {
  if (kind === "sourcemap") relocateSources(path);
}
cpSync(PUBLIC_DIRECTORY, join(serverDirectory, PUBLIC_DIRECTORY), { recursive: true });
copyThirdPartyFiles(join(serverDirectory, PUBLIC_DIRECTORY));
writeFileSync(join(packageDirectory, NOTICES_NAME), bundleNotices(metafile));
