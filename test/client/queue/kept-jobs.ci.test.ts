/** The jobs that a queue keeps after their ends, as the client and the command line show them. */
import { afterAll, describe, expect, mock, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import { AUTH, issue, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

async function pico(line: string, environment: Record<string, string> = { PICO_ENDPOINT: node.pico }) {
  const self = new FakeProcess({ environment });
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

  test.each([0, 2000])("finds a new job that follows %d others, and not the kept job with its id", async (backlog) => {
    const { queue } = await finishOrder(`again-${backlog}`);
    await Promise.all(Array.from({ length: backlog }, (_, index) => queue.send(index)));
    const ref = await queue.send({ order: 7 }, { id: "order-7", output: true });
    const result = queue.job({ id: "order-7" }).result();
    expect((await queue.job({ id: "order-7" }).describe()).ref).toBe(ref);
    await queue.work(() => "paid again", { concurrency: 200, untilEmpty: true });
    expect(await result).toBe("paid again");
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

describe("a job with an id that has died", () => {
  const decline = () => {
    throw new PermanentError("card declined");
  };

  /** An earlier job with the same id has succeeded. */
  async function failOrder(name: string) {
    const { queue } = await finishOrder(name);
    const failed = client.queue(`${name}-failed`);
    await failed.create();
    await pico(`set ${name} --dead-letters /${name}-failed`);
    const ref = await queue.send(
      { card: "4242" },
      { id: "order-7", key: "anna", headers: [{ name: "region", value: "north" }], output: true },
    );
    await queue.work(decline, { untilEmpty: true, onError: () => {} });
    return { queue, failed, ref, job: queue.job({ id: "order-7" }) };
  }

  test.each([
    ["handled", ({ failed }) => failed.work(() => {}, { untilEmpty: true })],
    ["discarded", ({ queue }) => queue.purge({ dead: true })],
  ])("keeps its ending and no content once its letter is %s", async (name, removeLetter) => {
    const order = await failOrder(name);
    const { queue, job, ref } = order;
    expect(await job.describe()).toMatchObject({ ref, state: "dead" });
    await removeLetter(order);

    const status = await job.describe();
    expect(status).toMatchObject({ ref, state: "done", outcome: "dead", attempts: 1, error: null, bodyOmitted: true });
    expect(status.message).toMatchObject({ id: "order-7", body: null });
    expect(await job.steps()).toEqual([]);
    await expect(job.result()).rejects.toMatchObject({ name: "JobError" });
    const { output, errors } = await pico(`job ${name} order-7`);
    expect(output).toStartWith(`${ref}\tdone\t1\t-\t-\t-\tdead`);
    expect(errors).toMatch(/^pico: the job died, .*dead-letter queue[^\n]*\n$/);
    expect((await pico(`job ${name} order-7 --json`)).output).not.toMatch(/4242|declined|north/);
    const onSkipped = mock();
    expect(await Array.fromAsync(queue.finishedJobs({ where: ".card = 4242", onSkipped }))).toEqual([]);
    expect(onSkipped).not.toHaveBeenCalled();
  });

  test("without running is found too", async () => {
    const { queue, failed } = await failOrder("invalid");
    const headers = Object.entries({ "pico-message-id": "order-8", "pico-output": "true", "pico-attempts-max": "many" });
    await client.stream("/invalid").append([{ body: "8", headers: headers.map(([name, value]) => ({ name, value })) }]);
    for (const each of [queue, failed]) await each.work(() => {}, { untilEmpty: true });
    const job = queue.job({ id: "order-8" });
    expect(await job.describe()).toMatchObject({ state: "done", outcome: "dead", attempts: 0 });
    await expect(job.result()).rejects.toThrow("pico-attempts-max");
  });

  test("counts as cancelled if its letter was", async () => {
    const { job, ref } = await failOrder("withdrawn");
    await job.cancel();
    expect(await job.describe()).toMatchObject({ ref, state: "done", outcome: "cancelled", message: null });
  });

  test("shows its success after a redrive, also by its first reference", async () => {
    const { queue, job, ref } = await failOrder("redriven");
    await queue.redrive();
    await queue.work(() => {}, { untilEmpty: true });
    for (const each of [job, queue.job(ref)]) expect(await each.describe()).toMatchObject({ state: "done", outcome: "succeeded" });
  });

  test("loses its ending when its key is erased", async () => {
    const { failed, job } = await failOrder("erased");
    await failed.work(() => {}, { untilEmpty: true });
    await client.stream("/erased").erase(["anna"], { until: "unreadable" });
    await expect(job.describe()).rejects.toMatchObject({ code: "not_found" });
  });
});

test("no message gives a false reason for what an erasure has removed", async () => {
  const queue = client.queue("forgotten");
  await queue.create({ finishedJobs: "/forgotten-finished" });
  const succeeded = await queue.send({ order: 7 }, { id: "order-7", key: "anna", output: true });
  await queue.work(() => "paid", { untilEmpty: true });
  const unfinished = await queue.send({ order: 8 }, { key: "anna" });
  // Only a job that the queue has read gets a record.
  await queue.receive();
  await eventually(async () => (await Array.fromAsync(queue.finishedJobs({ id: "order-7" }))).length === 1);
  await client.stream("/forgotten").erase(["anna"], { until: "unreadable" });
  await eventually(async () => (await pico(`job forgotten ${unfinished}`)).errors === "pico: the job has been erased\n");

  const onSkipped = mock();
  for (const filter of [{ where: ".order = 8" }, { text: "anna" }]) {
    expect(await Array.fromAsync(queue.finishedJobs({ ...filter, onSkipped }))).toEqual([]);
  }
  expect(onSkipped).not.toHaveBeenCalled();
  expect((await pico("jobs forgotten --state done --where .order=8")).errors).not.toContain("skipped");
  expect((await pico(`job forgotten ${succeeded}`)).errors).toContain("may have been erased");
  await expect(queue.job(succeeded).result()).rejects.toThrow("erased");
  await expect(queue.job({ id: "order-9" }).describe()).rejects.toThrow("or it has been erased");
});

test("the status of overlapping erasures counts the kept jobs of all", async () => {
  const queue = await createQueue("overlapping");
  const stream = client.stream("/overlapping");
  for (const key of ["anna", "ben"]) await queue.send(1, { id: key, key });
  await queue.work(() => {}, { untilEmpty: true });
  expect(await Array.fromAsync(queue.finishedJobs({}))).toHaveLength(2);
  for (const key of ["anna", "ben"]) await stream.erase([key], { until: "unreadable" });
  const status = await (await fetch(`${node.pico}/_sys/erase/overlapping`)).json();
  expect(status).toMatchObject({ keyCount: 2, reached: ["2 finished jobs"] });
});

describe("a search without a stream of finished jobs", () => {
  test("finds the kept jobs with each filter, across pages", async () => {
    const { queue, ref } = await finishOrder("searched");
    const cancelled = await queue.send({ order: 8 }, { id: "order-8", headers: [{ name: "region", value: "north" }] });
    await queue.job(cancelled).cancel();
    const large = await queue.send("x".repeat(1_100_000), { id: "large" });
    await queue.send({ order: 7 });
    await queue.work(() => {}, { untilEmpty: true });
    const skipped = [];
    const find = (options) => Array.fromAsync(queue.finishedJobs({ ...options, onSkipped: (each) => skipped.push(each) }));
    const refsOf = async (options) => (await find(options)).map((job) => job.ref);

    expect(await refsOf({ pageSize: 1 })).toEqual([ref, cancelled, large]);
    const [job] = await find({ id: "order-7" });
    expect(job).toMatchObject({ ref, firstRef: ref, id: "order-7", outcome: "succeeded", attempts: 1, error: null, result: "paid 12" });
    expect(job.message.json()).toEqual({ order: 7 });
    expect(await refsOf({ key: "anna", since: Date.now() - 3_600_000 })).toEqual([ref]);
    expect(await refsOf({ header: "region=north" })).toEqual([cancelled]);
    expect(await refsOf({ since: Date.now() + 3_600_000 })).toEqual([]);
    expect(skipped).toEqual([]);
    expect(await refsOf({ where: ".order = 7" })).toEqual([ref]);
    expect(skipped).toMatchObject([{ count: 1, message: expect.stringContaining("the body was not kept") }]);
    expect(await refsOf({ text: "NORTH" })).toEqual([cancelled]);
    expect(await refsOf({ text: "succeeded" })).toEqual([]);

    const { output } = await pico("jobs searched --state done --key anna --json");
    expect(JSON.parse(output)).toMatchObject({ ref, state: "done", key: "anna", body: '{"order":7}', result: "paid 12" });
    expect((await pico("jobs searched --state done --since 1h --limit 2")).output).toMatch(new RegExp(`^${ref}\t.*\n${cancelled}\t.*\n$`));
  });

  test("says what it has searched if nothing matches", async () => {
    await finishOrder("missed");
    const errors = expect.stringMatching(/no kept job matches, and they reach back to 20.*only jobs with an id.* for 1d.*--finished-jobs/s);
    expect(await pico("jobs missed --state done --id order-8")).toMatchObject({ exitCode: 0, output: "", errors });
    await pico("set missed --keep-finished 0");
    expect(await pico("jobs missed --state done --id order-7")).toMatchObject({
      exitCode: 1,
      errors: expect.stringContaining("pico queue set missed --keep-finished 1d"),
    });
  });
});

test("a token that may view the queue but not its stream of finished jobs searches the kept jobs, and other tokens nothing", async () => {
  await using secure = await MemoryNode.start({ auth: AUTH });
  const queueOf = (token: string) => new PicoClient({ url: secure.pico, token }).queue("orders");
  const queue = queueOf(ROOT);
  await queue.create({ finishedJobs: "/finished" });
  const ref = await queue.send(7, { id: "order-7" });
  await queue.send(8);
  await queue.work(() => {}, { untilEmpty: true });
  const tokenWith = (ops: string[], prefix: string) => issue(secure, { ops, audiences: ["pico"], streams: [{ prefix }] });

  const viewer = await tokenWith(["view", "head"], "/orders");
  expect(await Array.fromAsync(queueOf(viewer).finishedJobs())).toMatchObject([{ ref }]);
  expect(await pico("jobs orders --state done --since 1h", { PICO_ENDPOINT: secure.pico, PICO_TOKEN: viewer })).toMatchObject({
    output: expect.stringMatching(new RegExp(`^${ref}\\t.*\\n$`)),
    errors: expect.stringContaining("only the kept jobs are searched"),
  });
  for (const token of [await tokenWith(["append", "head", "list"], "/"), await tokenWith(["view"], "/finished")]) {
    await expect(queueOf(token).finishedJobs().next()).rejects.toMatchObject({ code: "permission_denied" });
  }
});
