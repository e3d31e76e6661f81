/**
 * Installs the systems that these tests run, each into its own directory in `.cache/systems`. Nothing is installed on the machine
 * itself, where a package could replace a program or start a service.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../../scripts/test-files.ts";
import { runCommand } from "./run-command.ts";

export const SYSTEMS_CACHE = join(ROOT, ".cache/systems");

/** Calls `install` with an empty directory, unless an earlier call with the same `contents` has completed. Returns the directory. */
async function installOnce(name: string, contents: readonly string[], install: (directory: string) => Promise<unknown>): Promise<string> {
  const directory = join(SYSTEMS_CACHE, name);
  const markerPath = `${directory}.installed`;
  const marker = contents.join("\n");
  if (existsSync(directory) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === marker) return directory;
  rmSync(markerPath, { force: true });
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  await install(directory);
  writeFileSync(markerPath, marker);
  return directory;
}

/** `packages` are specifications for conda-forge, such as `postgresql=14`. */
export function installCondaPackages(name: string, packages: readonly string[]): Promise<string> {
  return installOnce(name, packages, (directory) => {
    // micromamba refuses a directory that it did not create.
    rmSync(directory, { recursive: true });
    const flags = ["--yes", "--quiet", "--prefix", directory, "--override-channels", "--channel", "conda-forge"];
    return runCommand(["micromamba", "create", ...flags, ...packages]);
  });
}

/** Unpacks Debian packages, and those of their dependencies that the machine lacks. */
export function unpackDebianPackages(name: string, packages: readonly string[]): Promise<string> {
  return installOnce(name, packages, async (directory) => {
    const plan = await runCommand(["apt-get", "--simulate", "install", "--no-install-recommends", ...packages]);
    const missing = [...plan.matchAll(/^Inst (\S+)/gm)].map(([, missingName = ""]) => missingName);
    await runCommand(["apt-get", "download", ...new Set([...packages, ...missing])], { cwd: directory });
    for (const archive of readdirSync(directory)) {
      await runCommand(["dpkg-deb", "--extract", archive, "."], { cwd: directory });
      rmSync(join(directory, archive));
    }
  });
}

/** Installs a minimal Debian of the release `suite`, and returns its root directory. */
export function installDebianRoot(name: string, suite: string, packages: readonly string[]): Promise<string> {
  return installOnce(name, [suite, ...packages], async (directory) => {
    const tools = await unpackDebianPackages("debootstrap", ["debootstrap"]);
    const debootstrap = [join(tools, "usr/sbin/debootstrap"), "--variant=minbase", `--include=${packages.join(",")}`, suite, directory];
    const env = { ...process.env, DEBOOTSTRAP_DIR: join(tools, "usr/share/debootstrap") };
    // It mounts /proc and /sys in the root. In a namespace, they do not stay there if it is interrupted.
    await runCommand(["unshare", "--mount", ...debootstrap], { env });
    rmSync(join(directory, "var/cache/apt/archives"), { recursive: true });
  });
}

/** Downloads all that `go install MODULE` needs. Returns a directory that can serve as `GOPROXY`. */
export async function downloadGoModules(name: string, module: string): Promise<string> {
  const modules = await installOnce(name, [module], async (directory) => {
    // With -n, Go downloads the modules but compiles nothing.
    await runCommand(["go", "install", "-n", "-modcacherw", module], { env: { ...process.env, GOMODCACHE: directory, CGO_ENABLED: "0" } });
    const unpacked = readdirSync(directory).filter((entry) => entry !== "cache");
    for (const entry of unpacked) rmSync(join(directory, entry), { recursive: true });
  });
  return join(modules, "cache/download");
}
