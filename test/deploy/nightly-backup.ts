/** Runs the command line of a shipped backup job. */
import { expect } from "bun:test";
import { join } from "node:path";
import { runCommand, serveNode } from "../support/command.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import type { Variables } from "./launch.ts";

/** Runs it twice on a temporary node. `placeholder` stands for the destination in `words`. */
export async function expectGenerationPerRun(words: readonly string[], placeholder: RegExp, variables: Variables): Promise<void> {
  await using folder = await makeTemporaryFolder();
  const place = join(folder.path, "backup");
  const environment = { ...variables, PICO_DATA_DIR: join(folder.path, "data") };
  const command = words.map((word) => word.replace(placeholder, place));
  await (await serveNode(environment.PICO_DATA_DIR)).stop();
  expect(await runCommand(command, "", environment)).toMatchObject({ exitCode: 0 });
  expect(await runCommand(command, "", environment)).toMatchObject({ exitCode: 0 });
  const { exitCode, output } = await runCommand(["backup", "--to", place, "--list", "--max-age", "26h"]);
  expect(exitCode).toBe(0);
  expect(output.match(/\d{4}-\d\d-\d\dT/g)).toHaveLength(2);
}
