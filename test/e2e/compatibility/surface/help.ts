/** Commands, flags and environment variables, from `--help`. Only their names matter, not the text or order around them. */
import { runPico } from "../checkout.ts";
import type { Surface } from "./facts.ts";

const ADMIN_COMMANDS = ["cluster", "nodes", "stream", "transfer", "set-slots", "remove-node", "scrub", "gc"];
const COMMANDS = [
  ...["", "serve", "doctor", "backup", "restore", "completion", "admin"],
  ...["create", "head", "append", "read", "tail", "ls", "close", "delete", "trim"],
  ...ADMIN_COMMANDS.map((name) => `admin ${name}`),
];

/** A flag at the start of an entry. A wrapped description may also start with a flag, but it is indented further. */
const FLAG_ENTRY = /^ {1,6}(?:(-\w), )?(--[a-z][\w-]*)/gm;

export async function helpSurface(checkout: string): Promise<Surface> {
  const entries = COMMANDS.map(async (command) => {
    const { exitCode, stdout } = await runPico(checkout, [...command.split(" ").filter(Boolean), "--help"]);
    const flags = [...stdout.matchAll(FLAG_ENTRY)].flatMap(([, short, long = ""]) => (short ? [long, `${short} ${long}`] : [long]));
    // An unknown command with `--help` prints its parent's help, which has a different usage line.
    const usage = new RegExp(`^.*pico ${command}`).test(stdout) ? ["exists"] : [];
    return [`pico ${command}`.trim(), [`exit ${exitCode}`, ...usage, ...flags, ...(stdout.match(/\bPICO_[A-Z_]+/g) ?? [])]];
  });
  return Object.fromEntries(await Promise.all(entries));
}
