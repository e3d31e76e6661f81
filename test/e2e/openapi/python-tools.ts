/** Installs pinned Python programs into virtual environments under `.cache/`. */
import { join } from "node:path";
import { messageOf } from "../../../src/lib/errors.ts";
import { installPythonEnvironment } from "../../support/python-environment.ts";
import { closeSuite } from "../../support/test-report.ts";

const CACHE = join(import.meta.dir, "../../../.cache");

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
  const bin = join(CACHE, name, "bin");
  try {
    const python = await installPythonEnvironment(join(CACHE, name), requirementsPath);
    return { tool: { bin, python, command: [python, join(bin, name)] }, problem: null };
  } catch (error) {
    return { problem: messageOf(error).trim() };
  }
}

/** Ends a suite whose program could not be installed: it is skipped, or fails if `CI` is set. Returns the exit code. */
export function closeWithout(name: string, problem: string): number {
  const isRequired = process.env.CI !== undefined;
  console.log(`${name} is unavailable: ${problem}; ${isRequired ? "required here" : "skipped"}`);
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}
