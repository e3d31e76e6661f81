/** A node stops while a job that another node has leased for its client is still on the way. */

import { expect, spyOn, test } from "bun:test";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { ok, ROOT, send } from "../../../services/auth/secure-cluster.ts";
import { startProxyCluster } from "./proxy-cluster.ts";

const post = (url: string, body: object) => ok(ROOT, url, { method: "POST", body });

/** Keeps back the response of the next receive that leases a job, until the result is disposed of. */
function delayLeasedJob() {
  const leased = Promise.withResolvers<void>();
  const resumed = Promise.withResolvers<void>();
  const { receive } = Coordinator.prototype;
  const spy = spyOn(Coordinator.prototype, "receive").mockImplementation(async function (this: Coordinator, ...values) {
    const received = await receive.apply(this, values);
    if (received.messages.length === 0) return received;
    spy.mockRestore();
    leased.resolve();
    await resumed.promise;
    return received;
  });
  return {
    leased: leased.promise,
    [Symbol.dispose]() {
      spy.mockRestore();
      resumed.resolve();
    },
  };
}

test.each([
  ["one queue", "/_sys/queues/jobs/receive", {}],
  ["one queue, with outcomes,", "/_sys/queues/jobs/receive", { ack: [] }],
  ["many queues", "/_sys/receive", { queues: ["jobs"] }],
  ["many queues, with outcomes,", "/_sys/receive", { queues: ["jobs"], ack: [] }],
])(
  "a receive from %s fails, so that its worker can get the job's only attempt back",
  async (_kind, path, members) => {
    await using cluster = await startProxyCluster(2);
    const [coordinator, stopping] = cluster.nodes;
    const queueUrl = `${coordinator.pico}/_sys/queues/jobs`;
    await ok(ROOT, queueUrl, { method: "PUT", body: { attemptsMax: 1, leaseMs: 600_000 } });
    await post(`${queueUrl}/messages`, { body: "job" });
    using job = delayLeasedJob();
    const receiving = send(ROOT, stopping.pico + path, { method: "POST", body: { ...members, waitMs: 20_000, requestId: "first" } });
    await job.leased;
    const [response] = await Promise.all([receiving, stopping[Symbol.asyncDispose]()]);
    expect(await response.json()).toMatchObject({ error: "unknown_outcome" });
    const { messages } = await post(`${queueUrl}/receive`, { waitMs: 20_000, lostRequests: ["first"] });
    expect(messages).toMatchObject([{ body: "job", attempt: 1 }]);
  },
  180_000,
);
