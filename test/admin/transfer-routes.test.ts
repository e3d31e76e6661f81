import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoError } from "../../src/lib/errors.ts";
import { openAdmin, type TestAdmin } from "../support/admin-listener.ts";
import { UNHEARD_NODE } from "../support/unheard-node.ts";

const NODE = { ...UNHEARD_NODE, nodeId: 2, slots: 4, state: "live" as const };
const asked: unknown[] = [];

let admin: TestAdmin;
beforeAll(() => {
  admin = openAdmin({
    source: {
      transfer: async (order) => {
        asked.push(order);
        if (order.stream === "/none") throw new PicoError("not_found", "there is no stream /none");
        if (order.stream === "/moving") throw new PicoError("conflict", "stream /moving is on its way to node 3 already");
        return { stream: order.stream, streamId: 7, toNode: order.toNode, pending: true };
      },
      setSlots: async (nodeId, slots) => {
        asked.push([nodeId, slots]);
        return { ...NODE, nodeId, slots };
      },
      removeNode: async (nodeId) => {
        asked.push(nodeId);
        if (nodeId === 1) throw new PicoError("conflict", "node 1 is live; stop it first");
        return { nodeId, removed: true };
      },
    },
  });
});
afterAll(() => admin.listener.stop(0));

async function send(method: string, path: string, body?: unknown): Promise<{ readonly status: number; readonly body: unknown }> {
  asked.length = 0;
  const content = body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  const answer = await fetch(admin.address + path, { method, ...content });
  return { status: answer.status, body: await answer.json() };
}

test("a transfer is accepted, members that are not known are ignored", async () => {
  const answer = await send("POST", "/admin/transfer", { stream: "/a b", toNode: 2, later: true });
  expect(answer).toEqual({ status: 202, body: { stream: "/a b", streamId: 7, toNode: 2, pending: true } });
});

test("a name gets its slash, and a refusal quotes the value that is wrong", async () => {
  expect((await send("POST", "/admin/transfer", { stream: "a", toNode: 2 })).body).toMatchObject({ stream: "/a" });
  for (const [path, body, words] of [
    ["/admin/transfer", { stream: "/a" }, "toNode of the body is missing:"],
    ["/admin/transfer", { stream: "/a", toNode: "2" }, 'toNode of the body is "2":'],
    ["/admin/nodes/2", { slots: null }, "slots of the body is null:"],
    ["/admin/nodes/2", { slots: -1 }, "slots of the body is -1:"],
    ["/admin/nodes/2", [1], "the body is a list:"],
    ["/admin/nodes/x", { slots: 1 }, 'node id "x" is'],
  ] as const) {
    expect((await send("POST", path, body)).body).toEqual({ error: expect.stringContaining(words) });
  }
});

test("what is no transfer is refused, and so is one that cannot be", async () => {
  for (const body of [
    undefined,
    {},
    { stream: "/a" },
    { toNode: 2 },
    { stream: 1, toNode: 2 },
    { stream: "/a", toNode: "2" },
    { stream: "/a", toNode: 1.5 },
  ]) {
    expect([body, (await send("POST", "/admin/transfer", body)).status, asked]).toEqual([body, 400, []]);
  }
  expect((await send("POST", "/admin/transfer", { stream: "/none", toNode: 2 })).status).toBe(404);
  const long = await send("POST", "/admin/transfer", { stream: "x".repeat(5000), toNode: 2 });
  expect(long).toEqual({ status: 404, body: { error: expect.stringMatching(/^there is no stream .{1,200}$/) } });
  expect((await send("POST", "/admin/transfer", { stream: "/moving", toNode: 2 })).status).toBe(409);
});

test("slots are whole numbers from 0, of a node with a whole number for its id", async () => {
  expect(await send("POST", "/admin/nodes/2", { slots: 0 })).toEqual({ status: 200, body: { ...NODE, slots: 0 } });
  expect((await send("POST", "/admin/nodes/-2", { slots: 4 })).body).toMatchObject({ nodeId: -2 });
  for (const [path, body] of [
    ["/admin/nodes/2", {}],
    ["/admin/nodes/2", { slots: -1 }],
    ["/admin/nodes/2", { slots: 1.5 }],
    ["/admin/nodes/2", undefined],
    ["/admin/nodes/x", { slots: 1 }],
    ["/admin/nodes/2147483648", { slots: 1 }],
    ["/admin/nodes/2/3", { slots: 1 }],
  ] as const) {
    expect([path, body, (await send("POST", path, body)).status, asked]).toEqual([path, body, 400, []]);
  }
});

test("a node is removed, and a live one is not", async () => {
  expect(await send("DELETE", "/admin/nodes/3")).toEqual({ status: 200, body: { nodeId: 3, removed: true } });
  expect((await send("DELETE", "/admin/nodes/1")).status).toBe(409);
  expect((await send("DELETE", "/admin/nodes/%31")).status).toBe(400);
});
