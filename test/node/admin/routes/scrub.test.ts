import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Static } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { PicoError } from "../../../../src/lib/errors.ts";
import { ADMIN_BODY_BYTES_MAX } from "../../../../src/node/admin/http/json-body.ts";
import { ScrubResponse, type StartScrubRequest } from "../../../../src/node/admin/schemas/scrub.ts";
import { openAdmin, type TestAdmin } from "../../../support/admin-listener.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const NOTHING: Static<typeof ScrubResponse> = { running: false, intervalSeconds: 0, run: null };
const received: Static<typeof StartScrubRequest>[] = [];
let next: () => Static<typeof ScrubResponse> | null;

let admin: TestAdmin;
beforeAll(() => {
  const startScrub = (request: Static<typeof StartScrubRequest>) => {
    received.push(request);
    return next();
  };
  admin = openAdmin({ source: { scrub: () => NOTHING, startScrub } });
});
afterAll(() => admin.listener.stop(0));

function post(body: string | null, headers: Record<string, string> = { "content-type": "application/json" }) {
  received.length = 0;
  next = () => NOTHING;
  return fetch(`${admin.address}/admin/scrub`, { method: "POST", headers, body });
}

test("a scrub request reaches the node unchanged, and an empty body counts as {}", async () => {
  for (const [body, request] of [
    [null, {}],
    ["", {}],
    ["{}", {}],
    ['{"verify":true}', { verify: true }],
    ['{"verify":true,"deleteOrphans":true,"minAgeSeconds":1800}', { verify: true, deleteOrphans: true, minAgeSeconds: 1800 }],
  ] as const) {
    const response = await post(body, body === null ? {} : { "content-type": "Application/JSON; charset=utf-8" });
    expect([response.status, await response.json(), received]).toEqual([202, NOTHING, [request]] as never);
  }
});

test("an invalid body is rejected and starts no scrub", async () => {
  for (const body of [
    "null",
    "[]",
    "{",
    "\u00ff",
    '{"verify":1}',
    '{"verify":null}',
    '{"delete":true}',
    '{"minAgeSeconds":1799}',
    '{"minAgeSeconds":1800.5}',
    '{"minAgeSeconds":1e300}',
  ]) {
    const response = await post(body);
    expect([body, response.status, received]).toEqual([body, 400, []]);
    expect(await response.json()).toEqual({ error: expect.any(String) });
  }
  expect((await post("{}", { "content-type": "text/plain" })).status).toBe(400);
  const tooLarge = await post(" ".repeat(ADMIN_BODY_BYTES_MAX + 1));
  expect(tooLarge.status).toBe(413);
  expect(await tooLarge.text()).toContain(`the limit is ${ADMIN_BODY_BYTES_MAX}; send less, because the admin API's limit is fixed`);
});

test("starting a scrub returns 409 while one is running, and 503 before the node serves", async () => {
  next = () => null;
  const response = await fetch(`${admin.address}/admin/scrub`, { method: "POST" });
  expect([response.status, await response.json()]).toEqual([409, { error: expect.stringContaining("GET /admin/scrub") }]);
  next = () => {
    throw new PicoError("unavailable", "this node is starting; try again", { retryAfterSeconds: 1 });
  };
  const starting = await fetch(`${admin.address}/admin/scrub`, { method: "POST" });
  expect([starting.status, starting.headers.get("retry-after")]).toEqual([503, "1"]);
});

test("a node runs a requested scrub and reports it in /admin/scrub and /admin/cluster", async () => {
  await using node = await MemoryNode.start({ scrubIntervalSeconds: 77 });
  const get = async (path: string) => (await (await fetch(node.admin + path)).json()) as Record<string, unknown>;
  expect(await get("/admin/scrub")).toEqual({ running: false, intervalSeconds: 77, run: null });
  expect(await get("/admin/cluster")).toMatchObject({ scrub: null });
  const started = await fetch(`${node.admin}/admin/scrub`, {
    method: "POST",
    body: '{"verify":true}',
    headers: { "content-type": "application/json" },
  });
  expect(started.status).toBe(202);
  let response = (await started.json()) as Static<typeof ScrubResponse>;
  while (response.running) response = (await get("/admin/scrub")) as Static<typeof ScrubResponse>;
  expect([...Value.Errors(ScrubResponse, response)]).toEqual([]);
  expect(response.run).toMatchObject({
    by: "operator",
    verify: true,
    deleteOrphans: false,
    minAgeSeconds: 86_400,
    outcome: "sound",
    error: null,
  });
  expect(await get("/admin/cluster")).toMatchObject({ scrub: { outcome: "sound", missing: 0, damaged: 0, orphans: 0, unexplained: 0 } });
});
