/** The commands for one job take its id in place of its reference. */
import { afterAll, expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

const HOUR_MS = 3_600_000;
const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

async function pico(line: string) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  const exitCode = await runProgram(["queue", ...line.split(" ")], self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

test.each(["order-7", "inv-2030-01-31", "shop-12-7-1798677346061"])("each command reaches the job with the id %s", async (id) => {
  const queue = client.queue(id);
  await queue.create();
  const ref = await queue.send(7, { id, delayMs: HOUR_MS, output: true });
  const run = (command: string, rest = "") => pico(`${command} ${id} ${id} ${rest}`.trim());
  const decline = () => queue.work(() => Promise.reject(new PermanentError("declined")), { untilEmpty: true, onError() {} });
  expect((await run("job")).output).toStartWith(`${ref}\tdelayed`);
  expect((await run("signal", "approval")).errors).toStartWith("accepted=true");
  expect((await run("steps")).output).toContain("approval");
  expect((await run("retry")).errors).toStartWith("retried=true");
  await decline();
  expect((await run("redrive")).errors).toStartWith("redriven=1");
  await decline();
  expect((await run("rerun", "--yes")).exitCode).toBe(0);
  await queue.work(() => "paid", { untilEmpty: true });
  expect((await run("result")).output).toBe('"paid"\n');
});

test("a cancel frees the id, which only the stream of finished jobs still knows", async () => {
  const queue = client.queue("kept");
  await queue.create({ finishedJobs: "/kept/finished", keepFinishedMs: 0 });
  const ref = await queue.send(7, { id: "order-7" });
  expect((await pico("cancel kept order-7")).errors).toBe("cancelled=true\n");
  const missing = expect.stringContaining('no job has the id "order-7"');
  expect(await pico("cancel kept order-7")).toMatchObject({ exitCode: 0, errors: missing });
  expect(await pico("retry kept order-7")).toMatchObject({ exitCode: 1, errors: missing });
  await eventually("its end is appended", async () => (await pico("job kept order-7")).output.startsWith(`${ref}\tdone`));
  const search = expect.stringContaining("pico queue jobs kept --id 0b1f6c1e-7a52-4c3e-9d41-5f2a8c7e6b10");
  expect(await pico("retry kept 0b1f6c1e-7a52-4c3e-9d41-5f2a8c7e6b10")).toMatchObject({ exitCode: 1, errors: search });
  expect(await pico("job kept order-8")).toMatchObject({ exitCode: 1, output: "" });
});

test("a purged job in the stream of finished jobs comes before an earlier kept job with its id", async () => {
  const queue = client.queue("purged");
  await queue.create({ finishedJobs: "/purged/finished", deduplicationMs: 0 });
  const kept = await queue.send(1, { id: "order-7" });
  await queue.job(kept).cancel();
  expect((await pico("job purged order-7")).output).toStartWith(`${kept}\tdone`);
  const purged = await queue.send(2, { id: "order-7" });
  await queue.purge();
  expect((await pico("job purged order-7")).output).toStartWith(`${purged}\tdone`);
});

test("text in the form of a reference is searched as the id of a finished job, before it is refused as another queue's", async () => {
  const id = "shop-12-7-1798677346061";
  const queue = client.queue("shops");
  await queue.create({ finishedJobs: "/shops/finished", keepFinishedMs: 0 });
  const ref = await queue.send(7, { id });
  expect((await pico(`cancel shops ${id}`)).errors).toBe("cancelled=true\n");
  await eventually("its end is appended", async () => (await pico(`job shops ${id}`)).output.startsWith(`${ref}\tdone`));
  const refusal = { exitCode: 1, errors: expect.stringMatching(/belongs to another queue.*no job has the id/) };
  for (const command of ["job", "cancel"]) expect(await pico(`${command} shops shop-12-8-1798677346061`)).toMatchObject(refusal);
});
