/** A command may respond to SIGTERM by exiting with 0, although its work is not done. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(180_000);

const SCRIPT = `trap 'exit 0' TERM; echo half; touch "$OUT/started"; while true; do sleep 0.02; done`;

test.each([
  ["a job without output", "high", false],
  ["a job with output", "high", true],
  ["a job of a second queue", "low", false],
])("%s is retried if the second interrupt makes its command exit with 0", async (_, name, output) => {
  await using folder = await makeTemporaryFolder();
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  for (const each of ["high", "low"]) await client.queue(each).create();
  const queue = client.queue(name);
  await queue.send("job", { output });

  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PATH: process.env.PATH, OUT: folder.path } });
  let interrupt = (_signal: string): void => {};
  const onStopSignal = (listener: typeof interrupt): void => {
    interrupt = listener;
  };
  const exited = runProgram(["queue", "work", "high", "--then", "low", "--", "sh", "-c", SCRIPT], Object.assign(self, { onStopSignal }));
  await eventually("the command runs", async () => existsSync(join(folder.path, "started")));
  interrupt("SIGINT");
  interrupt("SIGINT");

  expect(await exited).toBe(130);
  expect(await queue.describe()).toMatchObject({ succeeded: 0, failed: 1 });
  expect(self.errorText).toContain("exit code 0 after SIGTERM");
});
