/** `pico backup` and `pico restore` fail if they cannot print their report. */
import { expect, test } from "bun:test";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { serveNode } from "../../support/command.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const TEST_MS = 60_000;

/** Exit code and stderr of a command whose output goes to a full disk. */
async function runOnFullDisk(words: readonly string[]): Promise<[exitCode: number, errors: string]> {
  const child = Bun.spawn(["bash", "-c", '"$@" > /dev/full', "bash", ...CURRENT_PROGRAM, ...words], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const errors = await child.stderr.text();
  return [await child.exited, errors];
}

test(
  "backup and restore exit with 1 if their report cannot be written",
  async () => {
    await using directory = await makeTemporaryFolder();
    const data = join(directory.path, "data");
    const node = await serveNode(data, ["--mirror", "on"]);
    await fetch(`${node.picoUrl}/orders`, { method: "PUT" });
    await node.stop();
    const failure: [number, string] = [1, expect.stringMatching(/^pico: failed to write the output: .*ENOSPC.*\n$/)];
    expect(await runOnFullDisk(["backup", "--data-dir", data, "--to", join(directory.path, "copy")])).toEqual(failure);
    for (const name of readdirSync(data)) if (name.startsWith("meta.db")) rmSync(join(data, name));
    expect(await runOnFullDisk(["restore", "--data-dir", data, "--json"])).toEqual(failure);
  },
  TEST_MS,
);
