/** The tasks of the TypeScript client, under Node or Bun. */
import { PicoClient } from "picomq/client";
import { batches, count, events, input, runTask } from "./harness.mjs";

const CONCURRENCY = 100;
const STEPS_PER_WORKFLOW = 5;

const client = new PicoClient({ url: input.url });
const topic = client.topic(`/${input.name}`);
const queue = client.queue(input.name);

/** Runs each event as a step, in workflows of five. */
async function runWorkflows(runStep) {
  const sends = [];
  for (let at = 0; at < events.length; at += STEPS_PER_WORKFLOW) sends.push(queue.send(at));
  await Promise.all(sends);
  const handle = async (job) => {
    const first = job.json();
    const results = [];
    for (const event of events.slice(first, first + STEPS_PER_WORKFLOW)) results.push(await runStep(job, event));
    results.forEach(count);
  };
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

  async results() {
    const refs = [];
    for (const batch of batches()) refs.push(...(await Promise.all(batch.map((event) => queue.send(event, { output: true })))));
    await queue.work((job) => job.json(), { concurrency: CONCURRENCY, untilEmpty: true });
    for (const result of await Promise.all(refs.map((ref) => queue.job(ref).result()))) count(result);
  },

  steps: () => runWorkflows((job, event) => job.step(event.id, () => event)),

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
