import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import { openAdmin, type TestAdmin } from "../../../support/admin-listener.ts";
import { UNHEARD_NODE } from "../../../support/unheard-node.ts";

const NODE = { ...UNHEARD_NODE, nodeId: 2, slots: 4, state: "live" as const };
const received: unknown[] = [];

let admin: TestAdmin;
beforeAll(() => {
  admin = openAdmin({
    source: {
      transfer: async (request) => {
        received.push(request);
        if (request.stream === "/none") throw new PicoError("not_found", "there is no stream /none");
        if (request.stream === "/moving") throw new PicoError("conflict", "stream /moving is already being transferred to node 3");
        return { stream: request.stream, streamId: 7, toNode: request.toNode, pending: true };
      },
      setSlots: async (nodeId, slots) => {
        received.push([nodeId, slots]);
        return { ...NODE, nodeId, slots };
      },
      removeNode: async (nodeId) => {
        received.push(nodeId);
        if (nodeId === 1) throw new PicoError("conflict", "node 1 is live; stop it first");
        return { nodeId, removed: true };
      },
    },
  });
});
afterAll(() => admin.listener.stop(0));

async function send(method: string, path: string, body?: unknown): Promise<{ readonly status: number; readonly body: unknown }> {
  received.length = 0;
  const content = body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  const response = await fetch(admin.address + path, { method, ...content });
  return { status: response.status, body: await response.json() };
}

test("a transfer is accepted, and unknown fields are ignored", async () => {
  const response = await send("POST", "/admin/transfer", { stream: "/a b", toNode: 2, later: true });
  expect(response).toEqual({ status: 202, body: { stream: "/a b", streamId: 7, toNode: 2, pending: true } });
});

test("a missing leading slash is added, and an error quotes the invalid value", async () => {
  expect((await send("POST", "/admin/transfer", { stream: "a", toNode: 2 })).body).toMatchObject({ stream: "/a" });
  for (const [path, body, message] of [
    ["/admin/transfer", { stream: "/a" }, "toNode of the body is missing:"],
    ["/admin/transfer", { stream: "/a", toNode: "2" }, 'toNode of the body is "2":'],
    ["/admin/nodes/2", { slots: null }, "slots of the body is null:"],
    ["/admin/nodes/2", { slots: -1 }, "slots of the body is -1:"],
    ["/admin/nodes/2", [1], "the body is a list:"],
    ["/admin/nodes/x", { slots: 1 }, 'node id "x" is'],
  ] as const) {
    expect((await send("POST", path, body)).body).toEqual({ error: expect.stringContaining(message) });
  }
});

test("an invalid transfer body returns 400, an unknown stream 404, and a conflict 409", async () => {
  for (const body of [
    undefined,
    {},
    { stream: "/a" },
    { toNode: 2 },
    { stream: 1, toNode: 2 },
    { stream: "/a", toNode: "2" },
    { stream: "/a", toNode: 1.5 },
    { stream: "/a", toNode: 2, segment: "3" },
    { stream: "/a", toNode: 2, segment: -1 },
  ]) {
    expect([body, (await send("POST", "/admin/transfer", body)).status, received]).toEqual([body, 400, []]);
  }
  expect((await send("POST", "/admin/transfer", { stream: "/none", toNode: 2 })).status).toBe(404);
  const long = await send("POST", "/admin/transfer", { stream: "x".repeat(5000), toNode: 2 });
  expect(long).toEqual({ status: 404, body: { error: expect.stringMatching(/^there is no stream .{1,200}$/) } });
  expect((await send("POST", "/admin/transfer", { stream: "/moving", toNode: 2 })).status).toBe(409);
});

test("setting slots requires an integer node id and a non-negative integer", async () => {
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
    expect([path, body, (await send("POST", path, body)).status, received]).toEqual([path, body, 400, []]);
  }
});

test("removing a node succeeds unless it is live or its id is invalid", async () => {
  expect(await send("DELETE", "/admin/nodes/3")).toEqual({ status: 200, body: { nodeId: 3, removed: true } });
  expect((await send("DELETE", "/admin/nodes/1")).status).toBe(409);
  expect((await send("DELETE", "/admin/nodes/%31")).status).toBe(400);
});
