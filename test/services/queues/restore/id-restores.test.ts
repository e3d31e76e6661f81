/** Ids after a failover, and after a restore whose source is older than the queue's state. Node 1 has the queue, and node 2 its source. */
import { expect, test } from "bun:test";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import { settled } from "../../../support/manual-clock.ts";
import { create, NodeGroup } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const HOUR_MS = 3_600_000;
const refOf = (origin) => origin && formatRef(refPrefixOf("jobs"), { segmentId: 0, ...origin });

function requestsAt({ queues }) {
  const send = async (id: string, delayMs: number | null = null): Promise<string> => {
    const headers = queues.messageHeaders(delayMs, Buffer.from(id));
    return refOf(await settled(queues.send("jobs", [{ key: null, headers, body: Buffer.from(id) }])));
  };
  return {
    send,
    lookUp: async (id: string) => refOf(await settled(queues.jobs("jobs").findById(id))),
    /** Sends the id again, and returns the job that it duplicates, or null. */
    repeat: async (id: string) => refOf((await settled(queues.jobs("jobs").find(await send(id, HOUR_MS)))).duplicateOf ?? null),
    async finishReady(): Promise<void> {
      const { messages } = await settled(queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, NEVER));
      await settled(queues.settle("jobs", { ack: messages.map(({ receipt }) => receipt) }));
    },
  };
}

async function start(nodes: NodeGroup, deduplicationMs: number) {
  const first = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  await create(second, "/jobs");
  await settled(first.queues.create("jobs", { trim: false, deduplicationMs }));
  return { first, second };
}

test("after a failover, the ids of read and unread jobs lead to them and drop repeats", async () => {
  using nodes = new NodeGroup();
  const { first, second } = await start(nodes, 1000);
  const read = await requestsAt(first).send("read", HOUR_MS);
  await requestsAt(first).send("finished");
  await requestsAt(first).finishReady();
  const unread = await requestsAt(first).send("unread", HOUR_MS);
  first.abandon();
  await nodes.clock.advance(30_000);
  const { lookUp, repeat } = requestsAt(second);
  expect([await lookUp("read"), await lookUp("unread"), await lookUp("finished")]).toEqual([read, unread, null]);
  expect([await repeat("read"), await repeat("unread"), await repeat("finished")]).toEqual([read, unread, null]);
});

test("a restore frees the ids of the jobs that it has lost, and keeps the others", async () => {
  using nodes = new NodeGroup();
  const before = requestsAt((await start(nodes, HOUR_MS)).first);
  const kept = [await before.send("waits", HOUR_MS), await before.send("has ended")];
  const sourceWal = async () => (await Array.fromAsync(listAll(nodes.store, "c/wal/2/"))).map(({ key }) => key);
  const copied = await sourceWal();
  await before.send("lost, waits", HOUR_MS);
  await before.send("lost, has ended");
  await before.finishReady();
  for (const node of nodes.nodes) node.abandon();
  await nodes.store.delete((await sourceWal()).filter((key) => !copied.includes(key)));
  await nodes.clock.advance(10_000);
  const after = requestsAt(await nodes.startReachable(1));
  await nodes.startReachable(2);
  await nodes.clock.advance(2000);

  for (const ask of [after.lookUp, after.repeat]) {
    const refs = [];
    for (const id of ["waits", "has ended", "lost, waits", "lost, has ended"]) refs.push(await ask(id));
    expect(refs).toEqual([...kept, null, null]);
  }
});
