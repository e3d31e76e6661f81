/** Virtual environments on the oldest and the newest Python that the client supports. They are kept in `.cache`. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { installPythonEnvironment } from "../../support/python-environment.ts";

export const ROOT = join(import.meta.dir, "../../..");
export const PACKAGE_DIRECTORY = join(ROOT, "clients/python");
/** `docs/guides/python.md` names both. */
export const PYTHON_VERSIONS = { oldest: "3.10", newest: "3.15" } as const;

const CACHE = join(ROOT, ".cache/python-client");

/** Returns the interpreter of an environment with `requirements/NAME.txt` installed. It is made again if the requirements change. */
export async function installEnvironment(name: string, version: string): Promise<string> {
  const home = join(CACHE, name);
  const python = join(home, "bin/python");
  const requirementsPath = join(PACKAGE_DIRECTORY, "requirements", `${name}.txt`);
  const wanted = `${version}\n${readFileSync(requirementsPath, "utf8")}`;
  const markerPath = join(home, "installed.txt");
  if (existsSync(python) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === wanted) return python;
  await mustRun([await findPython(version), "-m", "venv", "--clear", home]);
  await pipInstall(python, ["--requirement", requirementsPath]);
  writeFileSync(markerPath, wanted);
  return python;
}

/**
 * Returns the command of a Python that imports the client from `sources`. It is the system's, because the client's own tests cover the
 * range of versions. Each suite has its own environment, because suites run at the same time.
 */
export async function pythonWithSources(suite: string, sources = join(PACKAGE_DIRECTORY, "src")): Promise<string[]> {
  const python = await installPythonEnvironment(join(CACHE, suite), join(PACKAGE_DIRECTORY, "requirements/runtime.txt"));
  return ["env", `PYTHONPATH=${sources}`, python];
}

export async function pipInstall(python: string, words: readonly string[]): Promise<void> {
  await mustRun([python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", ...words]);
}

/** Returns the exit code. The command's output goes to ours. */
export function run(command: readonly string[], cwd = ROOT): Promise<number> {
  return Bun.spawn([...command], { cwd, env: process.env, stdio: ["ignore", "inherit", "inherit"] }).exited;
}

export async function mustRun(command: readonly string[], cwd = ROOT): Promise<void> {
  const exitCode = await run(command, cwd);
  if (exitCode !== 0) throw new Error(`${command.join(" ")} exited with ${exitCode}; see its output above`);
}

/** Looks on the PATH and among pyenv's versions, and otherwise installs conda-forge's build. */
async function findPython(version: string): Promise<string> {
  const pyenvVersions = join(process.env.PYENV_ROOT ?? join(homedir(), ".pyenv"), "versions");
  const inPyenv = existsSync(pyenvVersions)
    ? [...new Bun.Glob(`${version}.*/bin/python${version}`).scanSync({ cwd: pyenvVersions, absolute: true })]
    : [];
  const prefix = join(CACHE, `conda-${version}`);
  const installed = join(prefix, "bin/python");
  const found = [Bun.which(`python${version}`), ...inPyenv, installed].find(isWorking);
  if (found !== undefined) return found;
  if (Bun.which("micromamba") === null) throw new Error(`Python ${version} is missing; put python${version} or micromamba on the PATH`);
  const source = ["--override-channels", "-c", "conda-forge"];
  await mustRun(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, ...source, `python=${version}`]);
  return installed;
}

/** A version manager puts a script on the PATH even for a version that is not selected. */
function isWorking(python: string | null): python is string {
  return python !== null && existsSync(python) && Bun.spawnSync([python, "-c", "import ensurepip, ssl"]).success;
}
