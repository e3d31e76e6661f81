import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { MemoryNode } from "../../../support/memory-node.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

describe.each([
  ["pico", "Pico"],
  ["durableStreams", "Stream"],
] as const)("a path of /openapi.json on the listener %s", (listener, headerPrefix) => {
  async function send(method: string, path: string, headers: Record<string, string> = {}) {
    const body = method === "POST" ? "hello" : null;
    const response = await fetch(node[listener] + path, { method, headers: { "content-type": "text/plain", ...headers }, body });
    return { status: response.status, text: await response.text() };
  }

  test.each(["/_sys/queues/mail", "/_groups/billing/offsets"])("/pico%s creates no stream", async (route) => {
    const path = `/pico${route}`;
    const remedy = expect.stringContaining("/openapi/pico.json");
    expect(await send("PUT", path)).toEqual({ status: 400, text: remedy });
    expect(await send("PUT", path, { [`${headerPrefix}-Partitions`]: "2" })).toEqual({ status: 400, text: remedy });
    expect(await send("GET", path)).toEqual({ status: 404, text: expect.stringContaining("the prefix /pico") });
    expect((await fetch(`${node.admin}/admin/streams${path}`)).status).toBe(404);
  });

  test("a stream that already has such a name works as any other", async () => {
    const path = `/pico/_sys/queues/${listener}`;
    expect((await send("PUT", `/${encodeURIComponent(path.slice(1))}`)).status).toBe(201);
    expect((await send("PUT", path)).status).toBe(200);
    expect((await send("POST", path)).status).toBeLessThan(300);
    expect(await send("GET", path)).toEqual({ status: 200, text: expect.stringContaining("hello") });
    expect((await send("DELETE", path)).status).toBe(204);
  });

  test("a job that is sent there gets the remedy", async () => {
    expect(await send("POST", "/pico/_sys/queues/mail/messages")).toEqual({
      status: 404,
      text: expect.stringContaining("the prefix /pico"),
    });
  });

  test.each(["/pico/orders", "/pico/_system", "/picos/_sys", "/pico/_sys/other", "/pico/_streams"])(
    "%s is an ordinary name",
    async (path) => {
      expect((await send("PUT", `${path}/${listener}`)).status).toBe(201);
    },
  );
});

test("the admin listener creates the queue", async () => {
  const response = await fetch(`${node.admin}/pico/_sys/queues/mail`, { method: "PUT" });
  expect([response.status, await response.json()]).toEqual([201, expect.objectContaining({ queue: "mail" })]);
});
