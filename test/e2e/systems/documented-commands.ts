/** Takes commands from the code blocks of the docs, so that a test runs what a reader would. */
import { expect } from "bun:test";
import { readShipped } from "../../deploy/deploy-files.ts";
import type { Shell } from "./shell.ts";

/** Returns a code block by the label after its language. `position` counts the blocks with that label from 0. */
export function documentedBlock(page: string, label: string, position = 0): string {
  const blocks = [...readShipped(page).matchAll(/^```\w+ (\S+)\n(.*?)^```$/gms)]
    .filter(([, found]) => found === label)
    .map(([, , body = ""]) => body.trimEnd());
  const block = blocks[position];
  if (block === undefined) throw new Error(`${page} has ${blocks.length} code blocks labelled "${label}"; expected ${position + 1}`);
  return block;
}

/** Splits a block into its commands. Each has its continuation lines and the comment at its end. */
export function commandsOf(block: string): string[] {
  return block.split(/(?<!\\)\n/).filter((line) => line !== "" && !line.startsWith("#"));
}

/** Replaces the examples in a command, such as `PASSWORD`. Throws if one is missing, because the page has then changed. */
export function fillIn(command: string, values: Readonly<Record<string, string>>): string {
  let filled = command;
  for (const [example, value] of Object.entries(values)) {
    if (!filled.includes(example)) throw new Error(`"${example}" is not in the documented command: ${command}`);
    filled = filled.replaceAll(example, value);
  }
  return filled;
}

/** Runs a block's commands, and waits for the node where a comment says to. Returns what the last one printed. */
export async function followBlock(shell: Shell, block: string): Promise<string> {
  let output = "";
  for (const command of commandsOf(block)) {
    if (command.includes("# once the node is ready")) await shell.waitUntilNodeIsReady();
    output = await shell.run(command);
  }
  return output;
}

/** Runs a block as one script, and checks that it prints the lines that the page marks with `#>`, in that order. */
export async function followWalkthrough(shell: Shell, block: string): Promise<void> {
  const expected = [...block.matchAll(/^#> (.*)$/gm)].map(([, line = ""]) => line);
  const printed = (await shell.run(`exec 2>&1\n${block}`)).split("\n");
  // Bash reports the jobs that were killed, and `pico` its retries.
  expect(printed.filter((line) => expected.includes(line))).toEqual(expected);
}
