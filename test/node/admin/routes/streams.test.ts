import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { StreamResponse } from "../../../../src/node/admin/schemas/cluster.ts";
import { openAdmin, type TestAdmin } from "../../../support/admin-listener.ts";

/** The names that the route looked up. */
const requested: string[] = [];
const STREAM: typeof StreamResponse.static = {
  name: "/here",
  streamId: 1,
  topic: null,
  ownerNodeId: 1,
  ownerAdvertisedAddress: "",
  ownerLocal: true,
  contentType: "text/plain",
  kafkaTopic: null,
  ttlSeconds: 18_446_744_073_709_551_615n,
  expiresAtMs: null,
  retentionMs: null,
  retentionBytes: null,
  closed: false,
  state: "opened",
  epoch: 1,
  nodeId: 1,
  startOffset: 0,
  endOffset: 0,
  pendingTransfer: null,
  createdAtMs: 1,
  deadlineMs: null,
  deleted: false,
  fork: null,
  forks: { count: 0, items: [] },
  objects: { coveringCount: 0, isComplete: true, items: [] },
  serving: null,
};

let admin: TestAdmin;
beforeAll(() => {
  admin = openAdmin({
    source: {
      stream: async (name) => {
        requested.push(name);
        if (name === "/broken") throw new PicoError("corrupt", "data object c/data/ab/4 is missing from the store", { where: "" });
        if (name === "/starting") throw new PicoError("unavailable", "this node is starting; try again", { retryAfterSeconds: 3 });
        return name === "/here" ? STREAM : null;
      },
    },
  });
});
afterAll(() => admin.listener.stop(0));

const get = (path: string, method = "GET") => fetch(admin.address + path, { method });

test.each([
  ["a/b", "/a/b"],
  ["a%2Fb", "/a/b"],
  ["a%2520b", "/a%20b"],
  ["a//b/", "/a//b/"],
  ["%2Fa", "//a"],
  ["%C3%BC", "/ü"],
])("/admin/streams/%s looks up the stream %s, and the 404 names it", async (path, name) => {
  const response = await get(`/admin/streams/${path}`);
  expect(response.status).toBe(404);
  expect(await response.json()).toEqual({ error: expect.stringContaining(name) });
  expect(requested.at(-1)).toBe(name);
});

test("an invalid stream name returns 400", async () => {
  for (const path of ["%zz", "a%00", "%ff", "a/..%2Fb", "x".repeat(2000)]) {
    const response = await get(`/admin/streams/${path}`);
    expect(response.status).toBe(400);
    expect(await response.json()).toEqual({ error: expect.any(String) });
  }
});

test("an invalid segment returns 400", async () => {
  for (const segment of ["x", "-1", "1.5", "1".repeat(11)]) expect((await get(`/admin/streams/here?segment=${segment}`)).status).toBe(400);
});

test("integers above 2^53 keep all their digits", async () => {
  const text = await (await get("/admin/streams/here")).text();
  expect(text).toContain('"ttlSeconds":18446744073709551615,');
});

test("a corrupt object is named in the 500, and a starting node returns 503 with Retry-After", async () => {
  const broken = await get("/admin/streams/broken");
  expect(broken.status).toBe(500);
  expect(await broken.json()).toEqual({ error: expect.stringContaining("c/data/ab/4") });
  const starting = await get("/admin/streams/starting");
  expect(starting.status).toBe(503);
  expect(starting.headers.get("retry-after")).toBe("3");
});

test("unsupported methods return 405, and a path without a name returns 404", async () => {
  for (const method of ["PUT", "DELETE", "POST"]) {
    const response = await get("/admin/streams/here", method);
    expect(response.status).toBe(405);
    expect(response.headers.get("allow")).toBe("GET, HEAD, OPTIONS");
  }
  expect((await get("/admin/streams/")).status).toBe(404);
  expect((await get("/admin/streams")).status).toBe(404);
  expect((await get("/admin/nothing", "POST")).status).toBe(404);
});

test("HEAD returns the Content-Length of GET and no body", async () => {
  const [got, head] = [await get("/admin/streams/here"), await get("/admin/streams/here", "HEAD")];
  expect(head.status).toBe(200);
  expect(head.headers.get("content-length")).toBe(String((await got.arrayBuffer()).byteLength));
  expect(await head.text()).toBe("");
});
