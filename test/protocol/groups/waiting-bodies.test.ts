import { expect, spyOn, test } from "bun:test";
import { RequestBodies } from "../../../src/protocol/http/request-body.ts";
import { eventually } from "../../e2e/cluster/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

test("a waiting join holds nothing of the budget for request bodies", async () => {
  await using node = await MemoryNode.start();
  using read = spyOn(RequestBodies.prototype, "read");
  const url = `${node.pico}/_groups/g`;
  const body = JSON.stringify({ subscription: ["/t"], sessionTimeoutMs: 300_000, rebalanceTimeoutMs: 300_000 });
  const join = () => fetch(`${url}/members`, { method: "POST", body });
  const { memberId } = (await (await join()).json()) as { memberId: string };
  const waiting = join();
  const describe = async () => (await (await fetch(url)).json()) as { members: unknown[] };
  await eventually("the second member waits", async () => (await describe()).members.length === 2);
  expect((read.mock.contexts[0] as RequestBodies).bytesInFlight).toBe(0);
  await fetch(`${url}/members/${memberId}`, { method: "DELETE" });
  expect((await waiting).status).toBe(200);
}, 60_000);
