/** Runs the Python scripts of this directory. */
import { join } from "node:path";
import { installPython, run } from "../files/python.ts";

/** Returns what the script printed. */
export async function runScript(name: string, ...words: readonly string[]): Promise<string> {
  const python = await installPython("schemas-python", join(import.meta.dir, "requirements.txt"));
  return run([python, join(import.meta.dir, name), ...words]);
}
