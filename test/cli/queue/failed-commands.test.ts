/** What `pico queue work` prints about a command that fails. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

test("the released line of a failure is followed by the job's reference, queue and fate", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  for (const name of ["high", "low"]) await client.queue(name).create({ attemptsMax: 2, backoffMs: 0 });
  const ref = await client.queue("low").send("job");

  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PATH: process.env.PATH } });
  expect(await runProgram(["queue", "work", "high", "--then", "low", "--until-empty", "--", "false"], self)).toBe(0);
  expect(self.errorText.trimEnd().split("\n")).toEqual([
    "pico: attempt 1 of message 0 failed: exit code 1",
    `pico: job ${ref} of queue low will be retried`,
    "pico: attempt 2 of message 0 failed: exit code 1",
    `pico: job ${ref} of queue low becomes a dead letter`,
  ]);
});
