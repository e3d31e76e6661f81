/** The jobs that a queue keeps after their ends, as the client and the command line show them. */
import { afterAll, describe, expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

async function pico(line: string) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  const exitCode = await runProgram(["queue", ...line.split(" ")], self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

/** Its ids are free as soon as their jobs end, so only the kept jobs know them. */
async function createQueue(name: string) {
  const queue = client.queue(name);
  await queue.create({ deduplicationMs: 0 });
  return queue;
}

async function finishOrder(name: string) {
  const queue = await createQueue(name);
  const ref = await queue.send({ order: 7 }, { id: "order-7", key: "anna", output: true });
  await queue.work(async (message) => `paid ${await message.step("charge", () => 12)}`, { untilEmpty: true });
  return { queue, ref };
}

describe("a lookup", () => {
  test("finds a kept job by its reference and by its id", async () => {
    const { queue, ref } = await finishOrder("orders");
    for (const job of [queue.job(ref), queue.job({ id: "order-7" })]) {
      const status = await job.describe();
      expect(status).toMatchObject({ ref, state: "done", outcome: "succeeded", attempts: 1, startedAtMs: expect.any(Number) });
      expect([status.message.json(), status.message.id, Buffer.from(status.message.key).toString()]).toEqual([
        { order: 7 },
        "order-7",
        "anna",
      ]);
      expect(await job.steps()).toMatchObject([{ type: "step", name: "charge", value: 12 }]);
      expect(await job.result()).toBe("paid 12");
    }
    expect((await pico("job orders order-7")).output).toStartWith(`${ref}\tdone\t1\t-\t-\t{"order":7}\tsucceeded`);
    expect(await pico("steps orders order-7")).toMatchObject({ output: expect.stringMatching(/\tstep\tcharge\t-\t12\n$/), errors: "" });
    expect((await pico("result orders order-7")).output).toBe('"paid 12"\n');
    const { keptSinceMs } = await queue.describe();
    expect((await pico("describe orders")).errors).toContain(`the kept jobs reach back to ${new Date(keptSinceMs).toISOString()}`);
  });

  test("for a change does not find a kept job by its id, and says that it has ended", async () => {
    const { queue } = await finishOrder("changes");
    const job = queue.job({ id: "order-7" });
    const message = expect.stringContaining('the job with the id "order-7" has ended (succeeded)');
    expect(await job.cancel()).toBe(false);
    for (const change of [() => job.signal("a"), () => job.timeOut("a"), () => job.retry(), () => job.redrive(), () => job.rerun()]) {
      await expect(change()).rejects.toMatchObject({ code: "not_found", message });
    }
    expect(await pico("cancel changes order-7")).toMatchObject({ exitCode: 0, errors: message });
    for (const line of ["signal changes order-7 a", "retry changes order-7", "rerun changes order-7 --yes"]) {
      expect(await pico(line)).toMatchObject({ exitCode: 1, errors: message });
    }
  });

  test.each([0, 30_000])("finds a new job that follows %d others, and not the kept job with its id", async (backlog) => {
    const { queue } = await finishOrder(`again-${backlog}`);
    await Promise.all(Array.from({ length: backlog }, (_, index) => queue.send(index)));
    const ref = await queue.send({ order: 7 }, { id: "order-7", output: true });
    const result = queue.job({ id: "order-7" }).result();
    expect((await queue.job({ id: "order-7" }).describe()).ref).toBe(ref);
    await queue.workBatch((batch) => batch.messages.map(() => "paid again"), { size: 1000, untilEmpty: true });
    expect(await result).not.toBe("paid 12");
  });

  test("says which body and values were too large to keep", async () => {
    const queue = await createQueue("large");
    await queue.send("x".repeat(1_100_000), { id: "order-7" });
    const handler = async (message) => {
      for (const name of ["first", "second", "third"]) await message.step(name, () => "y".repeat(200_000));
    };
    await queue.work(handler, { untilEmpty: true });
    const job = queue.job({ id: "order-7" });
    expect(await job.describe()).toMatchObject({ bodyOmitted: true, message: { body: null } });
    expect((await job.steps()).map(({ valueOmitted }) => valueOmitted)).toEqual([undefined, undefined, true]);
    expect((await pico("job large order-7")).errors).toContain("body was not kept");
    expect(JSON.parse((await pico("job large order-7 --json")).output)).toMatchObject({ bodyOmitted: true });
    expect((await pico("steps large order-7")).output).toEndWith("\tthird\t-\t(omitted)\n");
  });
});
