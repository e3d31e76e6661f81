/** Covers the cases in which Elysia's defaults differ from the behaviour of the admin API. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { connect } from "node:net";
import { adminRoutes } from "../../../src/node/admin/routes/all.ts";
import type { AdminService } from "../../../src/node/admin/service/admin-service.ts";
import { openAdmin, type TestAdmin, testAdminContext } from "../../support/admin-listener.ts";

/** These results do not match their schemas. */
const source = {
  cluster: () => ({ nodeId: 1.5, unlisted: true }),
  activity: (sinceMs: number | null) => ({ sinceMs }),
  stream: async (name: string) => ({ name }),
  setSlots: async (nodeId: number, slots: number) => ({ nodeId, slots }),
} as unknown as Partial<AdminService>;

const { routes } = adminRoutes(testAdminContext().service);

let admin: TestAdmin;
beforeAll(() => {
  admin = openAdmin({ source });
});
afterAll(() => admin.listener.stop(0));

/** Sends a request that `fetch` would normalize, and returns the whole response. */
function sendRaw(head: string): Promise<string> {
  const { hostname, port } = new URL(admin.address);
  return new Promise((resolve, reject) => {
    let response = "";
    const socket = connect(Number(port), hostname, () => socket.write(`${head}\r\nConnection: close\r\n\r\n`));
    socket.on("data", (bytes) => {
      response += bytes.toString();
    });
    socket.on("close", () => resolve(response));
    socket.on("error", reject);
  });
}

const postJson = (path: string, body: string) =>
  fetch(admin.address + path, { method: "POST", headers: { "content-type": "application/json" }, body });

test.each(routes.map(({ method, path }) => [method, path] as const))("%s %s returns 403 for a disallowed origin", async (method, path) => {
  const response = await fetch(admin.address + path.replace(/:\w+/g, "1"), { method, headers: { origin: "https://other.example" } });
  expect(response.status).toBe(403);
});

test.each([
  ["/health", "GET, HEAD, OPTIONS"],
  ["/admin/gc", "GET, HEAD, POST, OPTIONS"],
  ["/admin/transfer", "POST, OPTIONS"],
  ["/admin/nodes/2", "POST, DELETE, OPTIONS"],
  ["/admin/nodes/2/3", "POST, DELETE, OPTIONS"],
])("PUT %s returns 405 with Allow: %s, whatever the body is", async (path, allow) => {
  const response = await fetch(admin.address + path, { method: "PUT", headers: { "content-type": "application/json" }, body: "{" });
  expect([response.status, response.headers.get("allow"), await response.text()]).toEqual([405, allow, ""]);
});

test.each([
  ["a short Host", "HTTP/1.1\r\nHost: db"],
  ["no Host", "HTTP/1.0"],
])("a request with %s reaches its route", async (_, version) => {
  expect(await sendRaw(`GET /health ${version}`)).toEndWith("\r\n\r\nok");
  expect(await sendRaw(`GET /admin/streams/a/b ${version}`)).toEndWith('{"name":"/a/b"}');
});

test("a path matches a route only as it is written", async () => {
  for (const path of ["/health/", "//health", "/%68ealth", "/x/../health", "/admin\\cluster"]) {
    expect({ path, response: await sendRaw(`GET ${path} HTTP/1.0`) }).toEqual({ path, response: expect.stringMatching(/^HTTP\S+ 404/) });
  }
});

test("a response that does not match its schema is sent unchanged", async () => {
  const response = await fetch(`${admin.address}/admin/cluster`);
  expect([response.status, await response.json()]).toEqual([200, { nodeId: 1.5, unlisted: true }]);
});

test("the first value of a repeated query parameter counts, and an invalid value returns 400", async () => {
  expect(await (await fetch(`${admin.address}/admin/activity?since=5&since=6&other=1`)).json()).toEqual({ sinceMs: 5 });
  const invalid = await fetch(`${admin.address}/admin/activity?since=yesterday`);
  expect([invalid.status, await invalid.json()]).toEqual([400, { error: expect.stringMatching(/^since .*"yesterday".*ms since 1970$/) }]);
});

test("unknown fields in a body are ignored unless the schema forbids them", async () => {
  expect(await (await postJson("/admin/nodes/2", '{"slots":3,"later":{}}')).json()).toEqual({ nodeId: 2, slots: 3 });
  expect((await postJson("/admin/gc", '{"holdSeconds":5,"later":{}}')).status).toBe(400);
});

test("a deeply nested body returns a short 400", async () => {
  const response = await postJson("/admin/nodes/2", `{"slots":${"[".repeat(999)}${"]".repeat(999)}}`);
  expect([response.status, await response.json()]).toEqual([400, { error: "slots of the body is a list: Expected integer" }]);
});

test("a body beyond the limit on nesting is refused with that limit", async () => {
  const response = await postJson("/admin/nodes/2", `{"slots":${"[".repeat(30_000)}${"]".repeat(30_000)}}`);
  expect([response.status, (await response.json()).error]).toEqual([400, expect.stringContaining("nested more than 1000 levels deep")]);
});
