/** Commands, flags and environment variables, from `--help`. Only their names matter, not the text or order around them. */
import { join } from "node:path";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { runPico } from "../checkout.ts";
import type { Surface } from "./facts.ts";

/** A flag at the start of an entry. A wrapped description may also start with a flag, but it is indented further. */
const FLAG_ENTRY = /^ {1,6}(?:(-\w), )?(--[a-z][\w-]*)/gm;

export async function helpSurface(checkout: string): Promise<Surface> {
  const bunFlags = [`--preload=${join(import.meta.dir, "print-all-help.ts")}`];
  // A pipe would lose what it has no room for when the process exits.
  await using folder = await makeTemporaryFolder();
  const path = join(folder.path, "help.json");
  // A listing loads no command, but `completion` needs them all.
  const hasCompletion = await Bun.file(join(checkout, "src/cli/completion/completion.ts")).exists();
  const words = hasCompletion ? ["completion", "--help"] : ["--help"];
  const { exitCode, stderr } = await runPico(checkout, words, { bunFlags, environment: { HELP_PATH: path } });
  if (exitCode !== 0) throw new Error(`pico --help exited with code ${exitCode}: ${stderr}`);
  const entries = Object.entries<string>(await Bun.file(path).json()).map(([command, help]) => {
    const flags = [...help.matchAll(FLAG_ENTRY)].flatMap(([, short, long = ""]) => (short ? [long, `${short} ${long}`] : [long]));
    return [command, ["exists", ...flags, ...(help.match(/\bPICO_[A-Z0-9_]+/g) ?? [])]];
  });
  return Object.fromEntries(entries);
}
