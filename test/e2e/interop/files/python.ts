/** Runs the Python scripts of this directory, with their packages installed under `.cache/` on first use. */
import { join } from "node:path";
import { installPythonEnvironment } from "../../../support/python-environment.ts";

const CACHE = join(import.meta.dir, "../../../../.cache/interop");
const PYTHON = join(CACHE, "files-python/bin/python");

export async function installPackages(): Promise<void> {
  await installPython("files-python", join(import.meta.dir, "requirements.txt"));
}

/** Returns the interpreter of a virtual environment, which is created again when the requirements change. */
export function installPython(name: string, requirementsPath: string): Promise<string> {
  return installPythonEnvironment(join(CACHE, name), requirementsPath);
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
