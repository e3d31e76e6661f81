/** Runs the Python scripts of this directory, with their packages installed under `.cache/` on first use. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const CACHE = join(import.meta.dir, "../../../../.cache/interop");
const PYTHON = join(CACHE, "files-python/bin/python");

export async function installPackages(): Promise<void> {
  await installPython("files-python", join(import.meta.dir, "requirements.txt"));
}

/** Returns the interpreter of a virtual environment, which is created again when the requirements change. */
export async function installPython(name: string, requirementsPath: string): Promise<string> {
  const home = join(CACHE, name);
  const python = join(home, "bin/python");
  const requirements = readFileSync(requirementsPath, "utf8");
  const markerPath = join(home, "installed.txt");
  if (existsSync(python) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === requirements) return python;
  rmSync(home, { recursive: true, force: true });
  await run(["python3", "-m", "venv", home]);
  await run([python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--requirement", requirementsPath]);
  writeFileSync(markerPath, requirements);
  return python;
}

/** Returns what the script printed. */
export function runScript(name: string, ...words: readonly string[]): Promise<string> {
  return run([PYTHON, join(import.meta.dir, name), ...words]);
}

export async function run(words: readonly string[]): Promise<string> {
  const child = Bun.spawn([...words], { env: process.env, stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (exitCode !== 0) throw new Error(`${words.join(" ")} exited with ${exitCode}:\n${errors}`);
  return output;
}
