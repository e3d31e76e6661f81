/** Runs the Python scripts of this directory, with their packages installed under `.cache/` on first use. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const HOME = join(import.meta.dir, "../../../../.cache/interop/files-python");
const PYTHON = join(HOME, "bin/python");
const REQUIREMENTS = join(import.meta.dir, "requirements.txt");

/** The virtual environment is created again when the requirements change. */
export async function installPackages(): Promise<void> {
  const requirements = readFileSync(REQUIREMENTS, "utf8");
  const markerPath = join(HOME, "installed.txt");
  if (existsSync(PYTHON) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === requirements) return;
  rmSync(HOME, { recursive: true, force: true });
  await run(["python3", "-m", "venv", HOME]);
  await run([PYTHON, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--requirement", REQUIREMENTS]);
  writeFileSync(markerPath, requirements);
}

/** Returns what the script printed. */
export function runScript(name: string, ...words: readonly string[]): Promise<string> {
  return run([PYTHON, join(import.meta.dir, name), ...words]);
}

async function run(words: readonly string[]): Promise<string> {
  const child = Bun.spawn([...words], { stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (exitCode !== 0) throw new Error(`${words.join(" ")} exited with ${exitCode}:\n${errors}`);
  return output;
}
