/** Commands that do as they are told, but say what their user may not expect. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runProgram } from "../../src/cli/program.ts";
import { PicoClient } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { FakeProcess } from "./fake-process.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns what a terminal shows of stderr. */
async function pico(line: string, input = ""): Promise<string> {
  const environment = { PICO_ENDPOINT: node.pico, PICO_ADMIN_ENDPOINT: node.admin };
  const self = new FakeProcess({ environment, input, isErrorsTerminal: true });
  expect(await runProgram(line.split(" "), self)).toBe(0);
  return self.errorText;
}

test("group reset prints the position that it replaces", async () => {
  await pico("create /clicks");
  await pico("append /clicks", "a\nb\n");
  expect(await pico("group reset billing /clicks --offset 1")).toBe("");
  expect(await pico("group reset billing /clicks --to end")).toContain("/clicks was at 1; --offset 1 moves it back");
});

test("create and topic set say a new retention in words", async () => {
  const note = "pico: retention deletes the records of /brief that are older than";
  expect(await pico("create /brief --retention 6m")).toBe(`${note} 6 minutes\ncreated=true\n`);
  expect(await pico("topic set /brief --retention 180d")).toBe(`${note} 180 days\n`);
  expect(await pico("topic set /brief --retention-bytes 10m")).toStartWith(`${note} 180 days, or beyond the newest 10MiB`);
  expect(await pico("topic set /brief --compact --compact-retention ignore")).toBe("");
  expect(await pico("topic set /brief --retention 1d")).toContain("but not while --compact-retention is ignore");
  expect(await pico("topic set /brief --retention none --retention-bytes none")).toBe("");
});

test("admin space names the sources of queues", async () => {
  await pico("create /debug");
  await pico("queue create emails");
  expect((await pico("admin space")).match(/\S+(?= holds a queue's jobs)/g)).toEqual(["/emails"]);
});

test("admin space names the command that frees results, and that command says what it has kept", async () => {
  const queue = new PicoClient({ url: node.pico }).queue("reports");
  await queue.create({ attemptsMax: 1 });
  const ref = await queue.send("good", { output: true });
  await queue.work(() => "x".repeat(70_000), { untilEmpty: true });
  await queue.job(await queue.send("waiting", { output: true })).outputStream();
  const remedy = 'results of the queue "reports"; free them with pico queue discard-results reports --older-than TIME';
  expect(await pico("admin space")).toContain(`${remedy} --endpoint URL`);

  expect(await pico("queue discard-results reports --older-than 1h")).toBe("discarded-bytes=0\n");
  const printed = await pico(`queue discard-results reports --older-than ${Date.now() + 1000}`);
  expect(printed).toMatch(/^discarded-bytes=7\d{4}\npico: kept the output of jobs that can still run/);
  await expect(queue.job(ref).result()).rejects.toThrow("expired or been discarded");
});
