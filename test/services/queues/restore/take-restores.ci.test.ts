/** Restores of a backup during which a job has taken messages. Its steps are on another node than its queue, so one of the two is older. */
import { expect, test } from "bun:test";
import { QueueApi, succeeded } from "../model/api.ts";
import { Nodes } from "../model/cluster/nodes.ts";
import { HOUR_MS, LARGE_VALUE, Taker } from "../workflows/messages/takers.ts";
import { NEW_WORKER } from "../workflows/steps/failing-jobs.ts";

const NODE_IDS = { steps: 1, queue: 2, source: 3 };

async function receiveTaker(queue) {
  const { messages } = await queue.call("POST", "/receive", NEW_WORKER);
  return new Taker(queue, messages[0]);
}

const send = async (queue, value) => (await queue.call("POST", "/messages", { key: "a", body: JSON.stringify(value) })).ref;
const lookUp = (queue, ref) => queue.call("GET", `/messages/${ref}`);

/** The job times out once and takes two messages after the backup has copied the node of `older`. Returns its next delivery. */
async function restoredTaker(nodes, older, isAnnounced) {
  await nodes.start();
  succeeded("create", await nodes.request("PUT", "/jobs", undefined, NODE_IDS.source));
  succeeded(
    "create",
    await nodes.request("PUT", "/_sys/queues/jobs", { ordered: true, source: "/jobs", leaseMs: HOUR_MS }, NODE_IDS.steps),
  );
  const queue = new QueueApi(nodes, "jobs");
  await send(queue, 0);
  const taker = await receiveTaker(queue);
  await taker.step("large", LARGE_VALUE);
  await nodes.transfer("queue jobs", NODE_IDS.queue);

  await nodes.beginBackup();
  await nodes.copyWal(NODE_IDS[older]);
  await taker.wait("0");
  expect(await taker.timeOut("0")).toMatchObject({ stored: true });
  const refs = [await send(queue, 1), await send(queue, 2)];
  await lookUp(queue, refs[1]);
  await taker.next("1");
  await taker.next("2");
  await nodes.restore({ isAnnounced });
  await queue.call("POST", "/settle", { release: [taker.job.receipt] });
  return { queue, refs, taker: await receiveTaker(queue) };
}

test.each([false, true])(
  "steps that are older get their messages back, and no newer one overtakes those (announced: %p)",
  async (isAnnounced) => {
    const nodes = new Nodes();
    try {
      const { queue, taker } = await restoredTaker(nodes, "steps", isAnnounced);
      await lookUp(queue, await send(queue, 3));
      expect((await taker.exchange()).steps).toMatchObject([{ name: "large" }, { value: 1 }, { value: 2 }]);
      expect((await taker.wait("0")).offer).toBeUndefined();
      expect(await taker.timeOut("0")).toMatchObject({ stored: true });
      for (const name of ["1", "2"]) expect((await taker.wait(name)).offer).toBeUndefined();
      expect(await taker.next("3")).toBe(3);
    } finally {
      nodes.crash();
    }
  },
);

test.each([false, true])("a queue that is older ends the messages that the steps have (announced: %p)", async (isAnnounced) => {
  const nodes = new Nodes();
  try {
    const { queue, refs, taker } = await restoredTaker(nodes, "queue", isAnnounced);
    await queue.call("POST", "/settle", { ack: [taker.job.receipt] });
    expect((await queue.call("POST", "/receive", NEW_WORKER)).messages).toEqual([]);
    for (const ref of refs) expect(await lookUp(queue, ref)).toMatchObject({ outcome: "taken", takenBy: taker.ref });
  } finally {
    nodes.crash();
  }
});
