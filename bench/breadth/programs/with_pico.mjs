/** The tasks of the TypeScript client, under Node or Bun. */
import assert from "node:assert/strict";
import { PicoClient } from "picomq/client";
import { batches, count, events, input, runTask } from "./harness.mjs";

const CONCURRENCY = 100;
const STEPS_PER_WORKFLOW = 5;
const PAYLOAD_BYTES = 256 * 1024;

const client = new PicoClient({ url: input.url });
const stream = client.stream(`/${input.name}`);
const topic = client.topic(`/${input.name}`);
const queue = client.queue(input.name);

/** Runs each event as a step, in workflows of five. */
async function runWorkflows(runStep, wrap = (handle) => handle) {
  const sends = [];
  for (let at = 0; at < events.length; at += STEPS_PER_WORKFLOW) sends.push(queue.send(at));
  await Promise.all(sends);
  const runSteps = wrap(async (job) => {
    const first = job.json();
    const results = [];
    for (const event of events.slice(first, first + STEPS_PER_WORKFLOW)) results.push(await runStep(job, event));
    return results;
  });
  const handle = async (job) => (await runSteps(job)).forEach(count);
  await queue.work(handle, { concurrency: CONCURRENCY, untilEmpty: true, onError: () => {} });
}

await runTask({
  async produce() {
    const producer = topic.jsonProducer({ id: "shop", key: (event) => event.customer });
    for (const event of events) {
      await producer.write(event);
      count(event);
    }
    await producer.close();
  },

  async consume() {
    for await (const batch of client.group(input.name).consume([topic.name], { live: "off" })) {
      for await (const record of batch) count(record.json());
    }
  },

  async jobs() {
    for (const batch of batches()) await Promise.all(batch.map((event) => queue.send(event)));
    await queue.work((job) => count(job.json()), { concurrency: CONCURRENCY, untilEmpty: true });
  },

  async jobsWithIds() {
    for (const batch of batches()) await Promise.all(batch.map((event) => queue.send(event, { id: event.id })));
    await queue.work((job) => count(job.json()), { concurrency: CONCURRENCY, untilEmpty: true });
  },

  async lookUpFinished() {
    for (const { id } of events) {
      const job = queue.job({ id });
      assert.equal((await job.describe()).state, "done");
      assert.equal((await job.steps()).length, 1);
      count(await job.result());
    }
  },

  async searchFinished() {
    for await (const job of queue.finishedJobs({ where: input.where })) count(job.message.json());
  },

  erase: () => stream.erase(input.keys, { until: "unreadable" }),

  deleteOffsets: () => client.group(input.name).deleteOffsets(topic.name),

  async concurrentAppends() {
    const target = { stream, topic }[input.handle];
    const remaining = events.values();
    const appendInTurn = async () => {
      for (const event of remaining) {
        await target.append({ key: event.customer, body: JSON.stringify(event) });
        count(event);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, appendInTurn));
  },

  async payloads() {
    for (const event of events) {
      await stream.appendPayload(Buffer.alloc(PAYLOAD_BYTES, event.id), { key: event.customer });
      count(event);
    }
  },

  async topics() {
    for (const event of events) {
      const created = client.topic(`/${input.name}/${event.id}`);
      await created.create({ partitions: 2 });
      assert.equal((await created.updateSettings({ partitions: 4 })).partitions, 4);
      count(event);
    }
  },

  async messages() {
    for (const batch of batches()) await Promise.all(batch.map((event) => queue.send(event, { key: event.city })));
    const handle = async (job) => {
      const taken = [];
      for (let event = job.json(); event !== undefined; event = await job.next(`message ${taken.length}`, 0)) taken.push(event);
      taken.forEach(count);
    };
    await queue.work(handle, { concurrency: CONCURRENCY, untilEmpty: true });
  },

  async results() {
    const refs = [];
    for (const batch of batches()) refs.push(...(await Promise.all(batch.map((event) => queue.send(event, { output: true })))));
    await queue.work((job) => job.json(), { concurrency: CONCURRENCY, untilEmpty: true });
    for (const result of await Promise.all(refs.map((ref) => queue.job(ref).result()))) count(result);
  },

  steps: () => runWorkflows((job, event) => job.step(event.id, () => event)),

  stepsWithBytes: () =>
    runWorkflows(async (job, event) => {
      const { bytes } = await job.step(event.id, () => ({ bytes: Buffer.from(JSON.stringify(event)), error: new Error(event.type) }));
      return JSON.parse(bytes);
    }),

  async testedSteps() {
    const { failEachStepOnce } = await import("picomq/testing");
    await runWorkflows((job, event) => job.step(event.id, () => event), failEachStepOnce);
  },

  retriedSteps() {
    const failed = new Set();
    const failOnce = (event) => {
      if (failed.has(event)) return event;
      failed.add(event);
      throw new Error("the service is unavailable");
    };
    return runWorkflows((job, event) => job.step(event.id, () => failOnce(event), { attemptsMax: 2, backoffMs: 0 }));
  },

  async longWorkflows() {
    for (let workflow = 0; workflow < input.workflowCount; workflow++) await queue.send(workflow);
    const handle = async (job) => {
      const workflow = job.json();
      const results = [];
      for (const event of events.filter((_, at) => at % input.workflowCount === workflow))
        results.push(await job.step(event.id, () => event));
      for (let sleep = 0; sleep < input.sleepCount; sleep++) await job.sleep(`sleep ${sleep}`, 1);
      results.forEach(count);
    };
    await queue.work(handle, { concurrency: CONCURRENCY, untilEmpty: true });
  },
});
