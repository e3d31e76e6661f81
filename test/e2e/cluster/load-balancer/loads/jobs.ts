/** A sender and a worker. The jobs have no ids, so the queue would not hide one that was stored twice. */
import type { Traffic } from "../traffic.ts";
import { WORKER_POLL_MS } from "./reading.ts";

export async function jobs(traffic: Traffic): Promise<void> {
  const queue = traffic.client.queue<number>("jobs");
  await queue.create();
  const history = traffic.addHistory("jobs", { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS });
  traffic.repeat(() => history.write((number) => queue.send(number)));
  traffic.inBackground("the worker", (signal) => queue.work((job) => history.deliver(job.json(), job.ref), { concurrency: 4, signal }));
}
