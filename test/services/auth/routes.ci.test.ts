/** Compares the admin API's table of permissions with its routes, and checks which operation each request needs. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Elysia } from "elysia";
import { openExchange } from "../../../src/api/http/server/exchange.ts";
import { AUDIENCES, PERMISSIONS, type Permission, ROOT_SCOPE, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { createAdminApi } from "../../../src/node/admin/api.ts";
import { toApiRequest } from "../../../src/node/admin/http/api-request.ts";
import { permissionsOf } from "../../../src/node/admin/http/route-permissions.ts";
import { durableStreamsOperations } from "../../../src/node/admin/openapi/streams/durable-streams.ts";
import { picoOperations } from "../../../src/node/admin/openapi/streams/pico.ts";
import { adminRoutes } from "../../../src/node/admin/routes/all.ts";
import { Accounts } from "../../../src/services/auth/accounts.ts";
import { Grant } from "../../../src/services/auth/grant.ts";
import { testAdminContext } from "../../support/admin-listener.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { ALL, AUTH, type Call, issue, ok, ROOT, send, sign, statusOf } from "./secure-cluster.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
});
afterAll(() => node[Symbol.asyncDispose]());

const concrete = (path: string) => path.replace(/\{\w+\}|:\w+/g, "1");

const STREAM_OPERATIONS = [
  ...picoOperations().map(({ method, path }) => ["pico", method, concrete(path.replace(/^\/pico\/?/, "/"))] as const),
  ...durableStreamsOperations().map(({ method, path }) => ["durableStreams", method, concrete(path)] as const),
];
const ADMIN_OPERATIONS = adminRoutes(testAdminContext().service).routes.map(({ method, path }) => [method, path] as const);

test("every admin route declares its permission", () => {
  const permissions = permissionsOf(adminRoutes(testAdminContext().service));
  expect([...permissions].filter(([, need]) => need === undefined)).toEqual([]);
  expect(permissions.get("DELETE /admin/tokens/:id")).toBe("revoke_token");
});

test("a new admin route is denied even to the root token", async () => {
  const api = createAdminApi(
    { ...testAdminContext(), access: () => null },
    new Elysia().get("/admin/new", () => "served"),
  );
  const exchange = openExchange(new Request("http://localhost/admin/new"), null);
  exchange.grant = new Grant(
    { nowMs: () => 0, token: () => null, watch: () => () => {} },
    "database",
    null,
    ROOT_SCOPE,
    new Accounts(systemClock, () => []).unlimited(),
  );
  expect((await api.handle(toApiRequest(exchange))).status).toBe(403);
});

test("without a token, only the probes, the documents and the dashboard's files are served", async () => {
  const requests = [
    ...STREAM_OPERATIONS.map(([listener, method, path]) => [method, node[listener], path] as const),
    ...STREAM_OPERATIONS.flatMap(([listener, method, path]) =>
      listener === "pico" ? [[method, node.admin, `/pico${path}`] as const] : [],
    ),
    ...ADMIN_OPERATIONS.map(([method, path]) => [method, node.admin, concrete(path)] as const),
    ...["/", "/docs", "/nothing"].map((path) => ["GET", node.admin, path] as const),
    ["POST", node.pico, "/_sys/peer"] as const,
    ["PATCH", node.pico, "/s"] as const,
  ];
  const admitted: string[] = [];
  for (const [method, base, path] of requests) {
    const response = await send(null, base + path, { method });
    if (response.status === 401) expect(response.headers.get("www-authenticate")).toBe("Bearer");
    else admitted.push(`${method} ${path} ${response.status}`);
  }
  expect(admitted.sort()).toEqual([
    "GET / 200",
    "GET /__ds/jwks.json 200",
    "GET /_sys/ready 200",
    "GET /_sys/ready 200",
    "GET /admin/sign-in 200",
    "GET /docs 200",
    "GET /health 200",
    "GET /openapi.json 200",
    "GET /openapi/pico.json 200",
    "GET /pico/_sys/ready 200",
    "GET /ready 200",
    // The ticket is missing.
    "PUT /_sys/payloads/1/1/1 403",
    "PUT /pico/_sys/payloads/1/1/1 403",
  ]);
  expect(await statusOf(null, `${node.pico}/s`, { method: "OPTIONS" })).toBe(204);
});

const post = (headers: Record<string, string>, body?: string): Call => ({
  method: "POST",
  headers,
  ...(body === undefined ? {} : { body }),
});
const PULL = { type: "pull-wake", pattern: "*", wake_stream: "wake" };

const NEEDS: readonly (readonly ["pico" | "durableStreams" | "admin", string, Call, readonly Permission[]])[] = [
  ["pico", "/s", {}, ["view"]],
  ["pico", "/s", { method: "HEAD" }, ["head"]],
  ["pico", "/", {}, ["list"]],
  ["pico", "/s", { method: "PUT" }, ["create"]],
  ["pico", "/s", post({}, "a"), ["append"]],
  ["pico", "/s", post({ "pico-closed": "false" }, "a"), ["append"]],
  ["pico", "/s", post({ "pico-trim-seq": "" }, "a"), ["append"]],
  ["pico", "/s", post({ "pico-trim-seq": "0" }), ["trim"]],
  ["pico", "/s", post({ "pico-closed": "true" }), ["close"]],
  ["pico", "/s", post({ "pico-closed": "TRUE" }, "a"), ["append", "close"]],
  ["pico", "/s", post({ "pico-closed": "true, true" }, "a"), ["append", "close"]],
  ["pico", "/s", post({ "pico-closed": "true", "pico-payload": "pt1.x" }), ["append", "close"]],
  ["pico", "/s", { method: "DELETE" }, ["delete"]],
  ["pico", "/_streams/s", {}, ["head"]],
  ["pico", "/_streams/s", { method: "PATCH", body: { retentionMs: 1 } }, ["create", "trim"]],
  ["pico", "/_sys/topics/s", { method: "POST", body: { split: 0 } }, ["create"]],
  ["pico", "/_sys/wait", { method: "POST", body: { streams: [{ name: "/s", positions: [[0, 0]] }], waitMs: 0 } }, ["view"]],
  ["pico", "/_sys/payloads", { method: "POST", body: { stream: "/s", size: 1, sha256: "0".repeat(64) } }, ["append"]],
  ...["/_groups", "/_groups/g", "/_sys/queues/q/dead"].map((path) => ["pico", path, {}, ["view"]]),
  ["durableStreams", "/s", {}, ["view"]],
  ["pico", "/_sys/queues/q/receive", post({}), ["read"]],
  ["pico", "/_sys/queues/q/settle", post({}), ["read"]],
  ["pico", "/_sys/receive", { method: "POST", body: { queues: ["q"] } }, ["read"]],
  ["pico", "/_groups/g/members", post({}), ["read"]],
  ["pico", "/_groups/g/offsets", { method: "PUT" }, ["read"]],
  ["pico", "/_groups/g", { method: "DELETE" }, ["read"]],
  ["durableStreams", "/__ds/subscriptions/a/claim", post({}), ["read"]],
  ["pico", "/_groups/g/offsets", {}, ["view"]],
  ["durableStreams", "/s", post({ "pico-trim-seq": "0" }, "a"), ["append"]],
  ["durableStreams", "/s", post({ "stream-closed": "true" }), ["close"]],
  ["durableStreams", "/fork", { method: "PUT", headers: { "stream-forked-from": "/s" } }, ["create", "view"]],
  ["durableStreams", "/__ds/subscriptions/a", { method: "PUT", body: PULL }, ["read", "create", "append"]],
  ["durableStreams", "/__ds/subscriptions/a", { method: "DELETE" }, ["read", "delete"]],
  ["pico", "/_sys/subscriptions", {}, ["view"]],
  ["pico", "/_sys/subscriptions/b", { method: "PUT", body: PULL }, ["read", "create", "append"]],
  ["pico", "/_sys/subscriptions/b", { method: "PATCH", body: { webhook: { url: "http://127.0.0.1:1" } } }, ["read", "create"]],
  ["pico", "/_sys/subscriptions/b", { method: "DELETE" }, ["read", "delete"]],
  ["admin", "/metrics", {}, ["cluster_read"]],
  ["admin", "/admin/catalog", {}, ["list"]],
  ["admin", "/admin/nodes", {}, ["node_read"]],
  ["admin", "/admin/streams/s", {}, ["stream_inspect"]],
  ["admin", "/admin/transfer", { method: "POST", body: { stream: "/s", toNode: 9 } }, ["transfer_stream"]],
  ["admin", "/admin/nodes/9", { method: "POST", body: { slots: 1 } }, ["update_node_slots"]],
  ["admin", "/admin/tokens", {}, ["list_tokens"]],
  ["admin", "/admin/tokens/none", { method: "DELETE" }, ["revoke_token"]],
  ["admin", "/pico/s", { method: "PUT" }, ["create"]],
];

test.each(NEEDS)("%s %s %j needs exactly %j", async (listener, path, call, needed) => {
  const isDenied = async (ops: readonly Permission[]) => {
    const token = await issue(node, { streams: [{ prefix: "" }], tokens: [{ prefix: "" }], ops, audiences: AUDIENCES });
    const response = await send(token, node[listener] + path, call);
    return response.status === 403 && !(await response.text()).includes("ticket");
  };
  expect(await isDenied(needed)).toBe(false);
  for (const missing of needed) {
    const left = PERMISSIONS.filter((each) => each !== missing && !(missing === "view" && each === "read"));
    expect(await isDenied(left)).toBe(true);
  }
  if (needed.includes("view")) expect(await isDenied(needed.map((each) => (each === "view" ? "read" : each)))).toBe(false);
});

test("a token is valid only at its audiences, and the admin listener's mount is one of the admin listener's", async () => {
  await ok(ROOT, `${node.pico}/audience`, { method: "PUT" });
  const urls = { pico: node.pico, durable_streams: node.durableStreams, admin: `${node.admin}/pico`, kafka: null };
  for (const audience of AUDIENCES) {
    const token = await issue(node, { streams: [{ prefix: "/" }], ops: ["read"], audiences: [audience] });
    for (const [listener, url] of Object.entries(urls)) {
      if (url !== null) expect(await statusOf(token, `${url}/audience`)).toBe(listener === audience ? 200 : 401);
    }
  }
});

test("subscriptions need the audience durable_streams on every listener", async () => {
  const scope: ScopeInput = { streams: [{ prefix: "/" }], groups: { stream: ALL }, audiences: ["pico", "admin"] };
  const without = await issue(node, scope);
  const allowed = await issue(node, { ...scope, audiences: ["pico", "admin", "durable_streams"] });
  for (const base of [`${node.pico}/_sys/subscriptions`, `${node.admin}/pico/_sys/subscriptions`]) {
    const calls: [string, Call][] = [
      [base, {}],
      [`${base}/audience`, { method: "PUT", body: PULL }],
      [`${base}/audience`, {}],
      [`${base}/audience`, { method: "DELETE" }],
    ];
    for (const [url, call] of calls) {
      await expect(ok(without, url, call)).rejects.toThrow(/403 .*lacks the audience durable_streams/);
      await ok(allowed, url, call);
    }
  }
});

test("a viewer describes a queue and signs URLs, but cannot give away the right to receive", async () => {
  const queue = `${node.pico}/_sys/queues/viewed`;
  await ok(ROOT, queue, { method: "PUT" });
  const scope = { streams: [{ prefix: "/" }], tokens: [{ prefix: "" }], audiences: AUDIENCES };
  const viewer = await issue(node, { ...scope, ops: ["view", "create", "issue_token"] });
  expect(await ok(viewer, queue)).toMatchObject({ ready: 0 });
  expect(await ok(viewer, `${queue}/dead`)).toEqual({ messages: [] });
  await expect(sign(node, viewer, { streams: ["/viewed"], ops: ["read", "create"] })).rejects.toThrow("403");
  expect(await statusOf(await sign(node, viewer, { streams: ["/viewed"] }), `${node.pico}/viewed`)).toBe(200);
  const signed = await sign(node, viewer, { streams: ["/viewed"], ops: ["view", "create"] });
  expect(await statusOf(signed, `${node.pico}/viewed`)).toBe(200);
  await expect(ok(signed, `${queue}/receive`, { method: "POST" })).rejects.toThrow(/403 .*may only view/);
  await expect(issue(node, { ...scope, ops: ["read"] }, "wider", viewer)).rejects.toThrow("ops has read");
});
