/** The sender of a job learns why its result could not be stored. */
import { afterAll, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

test("result names the cause, whether it waits or comes late, and passes on only the handler's reports", async () => {
  const queue = client.queue("maps");
  await queue.create();
  const job = queue.job(await queue.send(1, { output: true }));
  const reports: unknown[] = [];
  const waiting = Promise.allSettled([job.result(), job.result({ onProgress: (value) => reports.push(value) })]);
  const handle = async (message) => {
    await message.report("half");
    return new Map([[1, 2]]);
  };
  await queue.work(handle, { untilEmpty: true, onError() {} });
  const reason = { name: "JobError", outcome: "succeeded", message: expect.stringMatching(/could not be stored: .*Map/) };
  expect([...(await waiting), ...(await Promise.allSettled([job.result()]))]).toMatchObject([{ reason }, { reason }, { reason }]);
  expect(reports).toEqual(["half"]);
});
