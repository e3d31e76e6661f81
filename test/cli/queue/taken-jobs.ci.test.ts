/** What `pico queue` says about messages: those that a job has taken, and those that it cannot take. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { Taker } from "../../services/queues/workflows/messages/takers.ts";
import { FakeProcess } from "../fake-process.ts";

async function run({ queue }: Taker, command: string, ...words: string[]) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: queue.node.url } });
  const exitCode = await runProgram(["queue", command, queue.name, ...words], self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

test("a taken job leads to its taker", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send("hello", { output: true });
  await taker.next("reply");
  const note = `the job was taken as a message by ${taker.ref}`;

  const { output, errors } = await run(taker, "job", ref);
  expect(output.trimEnd().split("\t").slice(6)).toEqual(["taken", expect.any(String), taker.ref]);
  expect(errors).toContain(note);
  expect(JSON.parse((await run(taker, "job", ref, "--json")).output)).toMatchObject({ outcome: "taken", takenBy: taker.ref });
  const steps = (await run(taker, "steps", taker.ref)).output;
  expect(steps).toContain("\tnext\treply (next)\t");
  expect(steps).toEndWith(`\tmessage\treply (next)\t-\t"hello"\t${ref}\n`);
  expect((await run(taker, "describe")).output).toContain("succeeded=0 failed=0 taken=1");
  expect(await run(taker, "result", ref)).toMatchObject({ exitCode: 0, output: "", errors: expect.stringContaining("as a message") });
  expect((await run(taker, "signal", ref, "approval")).errors).toContain(`${note}, so the signal goes there`);
  expect((await run(taker, "cancel", ref)).errors).toBe(`cancelled=false\npico: ${note}, which is not cancelled\n`);
});

test("a job that cannot be taken says why", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send(null);
  await taker.wait("reply");
  expect((await run(taker, "job", ref)).errors).toContain("but this job cannot be taken, because its body is null");
});

test.each(["reply", "reply (next)", "later (next)"])("the signal %p for a next is refused with the remedy", async (name) => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("reply");
  const { exitCode, errors } = await run(taker, "signal", taker.ref, name, '"hello"');
  expect([exitCode, errors]).toEqual([1, expect.stringContaining("send a job with this job's key instead")]);
  expect((await run(taker, "steps", taker.ref)).output).not.toContain("hello");
});

test("a send of a body that is not JSON says that the waiting job cannot take it", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("reply");
  const { exitCode, errors } = await run(taker, "send", "hello", "--key", "a");
  expect([exitCode, errors]).toEqual([0, expect.stringContaining("but this job cannot be taken, because its body is not JSON")]);
  expect((await run(taker, "send", "hello", "--key", "b")).errors).toBe("sent=1\n");
});
