/** The queues of the parents and of their children are on different nodes. */
import { expect, test } from "bun:test";
import { Nodes } from "../../model/cluster/nodes.ts";
import { TestQueue } from "../../service/hosting/stage.ts";
import { callAndSleep, cancel, failCleanups, fateOf, refsReceived } from "./lineage.ts";

async function start() {
  const nodes = new Nodes();
  await nodes.start();
  const queues = [];
  for (const [name, nodeId] of [
    ["parents", 1],
    ["children", 2],
  ]) {
    const queue = new TestQueue({ request: (method, path, body) => nodes.request(method, path, body, 3) }, name);
    await queue.call("PUT", "", { leaseMs: 3_600_000 });
    await nodes.pass(2000);
    for (const stream of [`queue ${name}`, `/${name}`]) if (nodes.ownerIdOf(stream) !== nodeId) await nodes.transfer(stream, nodeId);
    queues.push(queue);
  }
  const [parents, children] = queues;
  const parent = await parents.start();
  const refs = await callAndSleep(parents, parent, children, [{}, { id: "own" }]);
  // These requests need no message between the nodes.
  const atOwner = new TestQueue(nodes.byId(2), "children");
  return { nodes, parents, children, atOwner, parent, refs, [Symbol.dispose]: () => nodes.crash() };
}

test.each([
  ["parents", 1],
  ["children", 2],
])("no child starts if the node of the %s fails between a cancel and its cleanup", async (_, nodeId) => {
  using scene = await start();
  const { nodes, parents, children, parent, refs } = scene;
  {
    using _cleanups = failCleanups();
    await cancel(parents, parent.ref);
    nodes.byId(nodeId).crash();
    for (let second = 0; second < 15; second++) {
      if (nodeId === 1 || second > 8) expect(await refsReceived(children)).toEqual([]);
      await nodes.byId(3).jump(1000);
    }
  }
  await nodes.start();
  await nodes.pass(12_000);
  for (const ref of refs) expect(await fateOf(children, ref)).toBe("cancelled");
});

test("children wait for a dead parent through a long outage of its queue, and through a failover of their own", async () => {
  using scene = await start();
  const { nodes, parents, children, atOwner, parent, refs } = scene;
  await parents.call("POST", `/messages/${parent.ref}/retry`);
  await parents.settle({ reject: [{ receipt: (await parents.receive())[0].receipt, error: "bad" }] });
  expect(await refsReceived(atOwner)).toEqual([]);
  nodes.lose("messages", 40_000);
  await nodes.pass(36_000);
  expect(await refsReceived(atOwner)).toEqual([]);
  await nodes.pass(8000);
  await nodes.failOver(2);
  expect(await refsReceived(children)).toEqual([]);
  await parents.call("POST", "/redrive");
  await nodes.pass(1000);
  expect(await refsReceived(children)).toEqual(refs);
});

test("children wait while their parents' queue is unreachable, and start once it responds", async () => {
  using scene = await start();
  const { nodes, atOwner, refs } = scene;
  nodes.lose("messages", 5000);
  expect(await refsReceived(atOwner)).toEqual([]);
  await nodes.pass(8000);
  expect(await refsReceived(atOwner)).toEqual(refs);
});

test("children start after their parents' queue has been unreachable for 30 s", async () => {
  using scene = await start();
  const { nodes, atOwner, refs } = scene;
  nodes.lose("messages", 120_000);
  expect(await refsReceived(atOwner)).toEqual([]);
  await nodes.pass(28_000);
  expect(await refsReceived(atOwner)).toEqual([]);
  await nodes.pass(4000);
  expect(await refsReceived(atOwner)).toEqual(refs);
});
