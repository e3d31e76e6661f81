/** Passes a command line and an environment to the real `pico` program, and returns the settings that it would start a node with. */
import { variablesOf } from "../../src/cli/framework/flag-definition.ts";
import { runProgram } from "../../src/cli/program.ts";
import { SERVE_FLAGS } from "../../src/cli/server/serve-flags.ts";
import type { Settings } from "../../src/node/config/settings.ts";
import { FakeProcess } from "../cli/fake-process.ts";
import { readShipped } from "./deploy-files.ts";

export type Variables = Record<string, string>;

/** Throws if the program rejects them, or if it would ignore a `PICO_` variable. */
export async function settingsOf(words: readonly string[], environment: Variables): Promise<Settings> {
  const known = SERVE_FLAGS.flatMap(variablesOf);
  const unknown = Object.keys(environment).filter((name) => name.startsWith("PICO_") && !known.includes(name));
  if (unknown.length > 0) throw new Error(`pico serve does not read ${unknown.join(", ")}`);
  const started: Settings[] = [];
  const self = Object.assign(new FakeProcess({ environment }), {
    startNode: async (settings: Settings) => {
      started.push(settings);
      throw new Error("this test starts no node");
    },
  });
  await runProgram(words, self);
  if (started[0] === undefined) throw new Error(self.errorText);
  return started[0];
}

/** Parses `NAME=VALUE` words. */
export function variablesFrom(assignments: readonly string[]): Variables {
  return Object.fromEntries(assignments.map((assignment) => assignment.split(/=(.*)/, 2)));
}

/** Returns the arguments of the Dockerfile's last instruction with this name. */
export function imageInstruction(name: string): string {
  const lines = readShipped("Dockerfile").replaceAll("\\\n", "").split("\n");
  const line = lines.findLast((candidate) => candidate.startsWith(`${name} `));
  if (line === undefined) throw new Error(`the Dockerfile has no ${name}`);
  return line.slice(name.length + 1);
}

export const IMAGE_VARIABLES = variablesFrom(imageInstruction("ENV").split(/ +/));

/** The longest time that a graceful stop takes. */
export function stopSecondsMax({ shutdownDrainSeconds, stopTimeoutSeconds }: Settings): number {
  return shutdownDrainSeconds + stopTimeoutSeconds;
}
