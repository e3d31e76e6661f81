/** A sender that waits for the result of each job. A number counts as delivered once it is back as that result. */
import type { QueueMessage } from "../../../../../src/client/index.ts";
import type { Traffic } from "../traffic.ts";
import { WORKER_POLL_MS } from "./reading.ts";

/** Longer than a round, so that some waits are open whenever a node is lost. */
const JOB_MS = 300;

export async function results(traffic: Traffic): Promise<void> {
  const queue = traffic.client.queue<number>("results");
  await queue.create();
  const history = traffic.addHistory(queue.name, { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS });
  const failure = Promise.withResolvers<never>();

  async function handle(job: QueueMessage<number>): Promise<number> {
    await Bun.sleep(JOB_MS);
    return job.json();
  }

  traffic.inBackground("the sender and the worker of results", (signal) => {
    async function send(number: number): Promise<void> {
      const ref = await queue.send(number, { output: true });
      const waiting = queue.job(ref).result({ signal });
      waiting.then((result) => history.deliver(Number(result), ref), failure.reject);
    }

    traffic.repeat(() => history.write(send));
    return Promise.race([queue.work(handle, { concurrency: 8, signal }), failure.promise]);
  });
}
