import { spyOn } from "bun:test";
import { Queues } from "../../src/services/queues/service/queues.ts";

/** Gives a queue labels that only the SQS API can set. `change` must make one request that changes the queue's settings. */
export async function setSqsLabels(labels: object, change: () => Promise<unknown>): Promise<void> {
  const { update } = Queues.prototype;
  using _update = spyOn(Queues.prototype, "update").mockImplementation(function (this: Queues, queue, input) {
    return update.call(this, queue, { ...input, labels });
  });
  await change();
}
