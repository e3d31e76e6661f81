/** Installs pinned Python programs into virtual environments under `.cache/`. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { closeSuite } from "../../support/test-report.ts";

const CACHE = join(import.meta.dir, "../../../.cache");
const INSTALL_MS_MAX = 90_000;

export interface PythonTool {
  /** The directory of the environment's programs. */
  readonly bin: string;
  readonly python: string;
  /** Runs the tool. It names the interpreter, because the path in the script's first line breaks if the cache is moved. */
  readonly command: readonly string[];
}

export type Installed = { readonly tool: PythonTool; readonly problem: null } | { readonly problem: string };

/** Creates the environment of the program `name`, and recreates it when the requirements change. */
export async function installPythonTool(name: string, requirementsPath: string): Promise<Installed> {
  const home = join(CACHE, name);
  const bin = join(home, "bin");
  const python = join(bin, "python");
  const tool = { bin, python, command: [python, join(bin, name)] };
  const wanted = readFileSync(requirementsPath, "utf8");
  const markerPath = join(home, "installed.txt");
  if (existsSync(join(bin, name)) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === wanted) return { tool, problem: null };
  rmSync(home, { recursive: true, force: true });
  mkdirSync(dirname(home), { recursive: true });
  const pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--requirement", requirementsPath];
  for (const command of [
    ["python3", "-m", "venv", home],
    [python, ...pip],
  ]) {
    const problem = await tryRun(command);
    if (problem !== null) return { problem };
  }
  writeFileSync(markerPath, wanted);
  return { tool, problem: null };
}

/** Ends a suite whose program could not be installed: it is skipped, or fails if `CI` is set. Returns the exit code. */
export function closeWithout(name: string, problem: string): number {
  const isRequired = process.env.CI !== undefined;
  console.log(`${name} is unavailable: ${problem}; ${isRequired ? "required here" : "skipped"}`);
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}

/** Returns null on success, or else a description of the failure. */
async function tryRun(command: readonly string[]): Promise<string | null> {
  try {
    const child = Bun.spawn([...command], { stdio: ["ignore", "inherit", "pipe"], timeout: INSTALL_MS_MAX });
    const [errors, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
    return exitCode === 0 ? null : `${command.slice(0, 3).join(" ")} exited with ${exitCode}: ${errors.trim().split("\n").at(-1)}`;
  } catch (error) {
    return `${command[0]} cannot be run: ${error instanceof Error ? error.message : String(error)}`;
  }
}
