/** `/admin/refusals` must say about one stream, queue or group exactly what the requests themselves get. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { queueActionOf } from "../../../src/api/http/routes/queues/queue-permissions.ts";
import { ROUTE_FAMILIES } from "../../../src/api/http/routes/table.ts";
import { AUDIENCES, OPERATION_GROUPS } from "../../../src/domain/auth/scope.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, send, statusOf } from "./secure-cluster.ts";

const { read: READ, write: WRITE } = OPERATION_GROUPS.stream;
const TEAMS = ["viewed", "read", "written", "owned", "hidden"];

let node: MemoryNode;
let token: string;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  for (const team of TEAMS) {
    await ok(ROOT, `${node.pico}/_sys/queues/${team}`, { method: "PUT", body: { source: `/${team}/jobs` } });
    await ok(ROOT, `${node.pico}/_groups/${team}/offsets`, { method: "PUT", body: { offsets: { [`/${team}/jobs`]: { position: 0 } } } });
  }
  const streams = [
    { prefix: "/viewed/", ops: ["view", "head"] },
    { prefix: "/read/", ops: READ },
    { prefix: "/written/", ops: WRITE },
    { prefix: "/owned/", ops: [...READ, ...WRITE] },
  ] as const;
  token = await issue(node, { streams, consumerGroups: ["viewed", "owned", "hidden"].map((exact) => ({ exact })), audiences: AUDIENCES });
});
afterAll(() => node[Symbol.asyncDispose]());

async function refusalsOf(kind: string, name: string, caller = token): Promise<Record<string, string>> {
  return (await ok(caller, `${node.admin}/admin/refusals?${new URLSearchParams({ kind, name })}`)).refusals;
}

const REQUESTS: readonly { readonly kind: string; readonly request: string; readonly body?: object | string }[] = [
  { kind: "stream", request: "GET /pico/{name}" },
  { kind: "stream", request: "POST /pico/{name}", body: "{}" },
  { kind: "stream", request: "PATCH /pico/_streams/{name}", body: {} },
  { kind: "queue", request: "GET /pico/_sys/queues/{queue}" },
  { kind: "queue", request: "GET /pico/_sys/queues/{queue}/dead" },
  { kind: "queue", request: "POST /pico/_sys/queues/{queue}/messages", body: { body: "job" } },
  { kind: "queue", request: "POST /pico/_sys/queues/{queue}/pause-key", body: { key: "a", forMs: 1 } },
  { kind: "queue", request: "PATCH /pico/_sys/queues/{queue}", body: { attemptsMax: 3 } },
  { kind: "queue", request: "POST /pico/_sys/queues/{queue}/purge", body: {} },
  { kind: "group", request: "GET /pico/_groups/{group}" },
  { kind: "group", request: "DELETE /pico/_groups/{group}" },
  { kind: "root", request: "GET /pico/_sys/subscriptions/{id}" },
];

test.each(TEAMS)("lists a request about the %s objects if and only if it is refused, with the same reason", async (team) => {
  const names: Record<string, string> = { stream: `/${team}/jobs`, queue: team, group: team, root: `/${team}` };
  for (const { kind, request, body } of REQUESTS) {
    const listed = (await refusalsOf(kind, names[kind] ?? ""))[request] ?? null;
    const [method = "", pattern = ""] = request.split(" ");
    const path = pattern
      .replace("{name}", `${team}/jobs`)
      .replace("{id}", `hook?root=/${team}`)
      .replace(/\{\w+\}/, team);
    const response = await send(token, node.admin + path, { method, ...(body !== undefined && { body }) });
    const text = await response.text();
    expect({ request, reason: listed }).toEqual({ request, reason: response.status === 403 ? JSON.parse(text).message : null });
  }
});

test.each([
  ["view", 200],
  ["append", 403],
] as const)("finishedJobs is listed as it is decided for a token with %s on the outputs", async (operation, status) => {
  const queue = `finishing-${operation}`;
  await ok(ROOT, `${node.pico}/_sys/queues/${queue}`, { method: "PUT" });
  const streams = [
    { exact: `/${queue}`, ops: ["read", "create"] },
    { prefix: `/${queue}/output/`, ops: [operation] },
    { exact: "/endings", ops: ["append", "create"] },
  ] as const;
  const caller = await issue(node, { streams, audiences: AUDIENCES });
  const response = await send(caller, `${node.pico}/_sys/queues/${queue}`, { method: "PATCH", body: { finishedJobs: "/endings" } });
  const listed = (await refusalsOf("queue", queue, caller))["PATCH /pico/_sys/queues/{queue} finishedJobs"];
  expect([response.status, listed]).toEqual([status, (await response.json()).message]);
});

test("no reason names the source of a queue that the token does not cover", async () => {
  expect(JSON.stringify(await refusalsOf("queue", "hidden"))).not.toContain("/hidden/jobs");
});

test("names are relative to an automatic prefix", async () => {
  const tenant = await issue(node, { streams: [{ prefix: "/owned/" }], autoPrefixStreams: true, ops: READ, audiences: AUDIENCES });
  expect(await refusalsOf("stream", "/jobs", tenant)).not.toContainKey("GET /pico/{name}");
  expect(await refusalsOf("queue", "hidden", tenant)).not.toContainKey("GET /pico/_sys/queues/{queue}");
});

test.each(["kind=table&name=a", "kind=stream", "kind=stream&name=/a/../b", "name=/a"])("%s gets 400", async (query) => {
  expect(await statusOf(token, `${node.admin}/admin/refusals?${query}`)).toBe(400);
});

test("each route of a queue declares its action", () => {
  const routes = ROUTE_FAMILIES.flatMap((family) => family.routes).filter(({ path }) => path.startsWith("/_sys/queues/{queue}"));
  expect(routes.filter(({ permission }) => permission === "open" || queueActionOf(permission) === null).map(({ path }) => path)).toEqual(
    [],
  );
});
