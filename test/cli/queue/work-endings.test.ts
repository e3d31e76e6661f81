/** When `pico queue work` ends, and when it goes on. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

const HOUR_MS = 3_600_000;

test("--until-idle runs the jobs that are due, and leaves a delayed one", async () => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("jobs");
  await queue.create();
  await queue.send("later", { delayMs: HOUR_MS });
  await queue.send("now");
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PATH: process.env.PATH } });
  expect(await runProgram(["queue", "work", "jobs", "--until-idle", "--", "true"], self)).toBe(0);
  expect(await queue.describe()).toMatchObject({ succeeded: 1, delayed: 1 });
});

test("it says that one of its queues has been deleted, and serves the other", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const old = client.queue("old");
  const current = client.queue("current");
  await Promise.all([old.create(), current.create()]);
  const later = current.job(await current.send("later", { delayMs: HOUR_MS }));
  await current.send("now");
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PATH: process.env.PATH } });
  const working = runProgram(["queue", "work", "old", "--then", "current", "--until-empty", "--", "true"], self);
  await eventually(async () => (await current.describe()).succeeded === 1);
  await old.delete();
  await later.retry();
  expect(await working).toBe(0);
  expect(self.errorText).toContain('cannot find "old"; a deleted queue is skipped until it is created again');
  expect(await current.describe()).toMatchObject({ succeeded: 2 });
});
