import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { connect } from "node:net";
import { RequestStats } from "../../../../src/api/http/server/request-stats.ts";
import { InvariantError } from "../../../../src/lib/assert.ts";
import { isBelowPico } from "../../../../src/node/admin/http/pico-mount.ts";
import type { Route } from "../../../../src/services/ownership/router.ts";
import type { StreamService } from "../../../../src/services/streams/stream-service.ts";
import { openAdmin, type TestAdmin } from "../../../support/admin-listener.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { testContext } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

const TEXT = { "content-type": "text/plain" };

describe("the Pico protocol under /pico", () => {
  let admin: TestAdmin;
  let node: TestNode;
  let stopping: AbortController;
  let traffic: RequestStats;
  beforeEach(async () => {
    traffic = new RequestStats();
    admin = openAdmin({ corsOrigins: ["https://ops.example"], observer: traffic });
    node = await new TestNode().start(1);
    stopping = new AbortController();
  });
  afterEach(async () => {
    stopping.abort();
    await admin.listener.stop(0);
    node.kill();
  });

  const open = (route: (name: string) => Route = () => ({ kind: "here" })) =>
    admin.pico.open({ ...testContext(node.streams, stopping.signal), router: { route, isLost: () => false } });
  const send = (path: string, init: RequestInit = {}) => fetch(admin.address + path, { redirect: "manual", ...init });

  test("a stream can be created, written, read and listed, and its Location starts with /pico", async () => {
    open();
    const created = await send("/pico/a%20b", { method: "PUT", headers: TEXT });
    expect(created.status).toBe(201);
    expect(created.headers.get("location")).toBe("/pico/a%20b");
    expect((await send("/pico/a%20b", { method: "POST", headers: TEXT, body: "one" })).headers.get("pico-next-seq")).toBe("1");
    expect(await (await send("/pico/a%20b?format=raw")).text()).toBe("one");
    for (const root of ["/pico", "/pico/", "/pico?limit=5"]) {
      expect(await (await send(root)).json()).toMatchObject({ items: [{ name: "/a b" }] });
    }
    expect((await send("/pico/a%20b", { method: "DELETE" })).status).toBe(204);
    expect((await send("/pico/a%20b")).status).toBe(404);
  });

  test("the stream name is the path after /pico, decoded once", async () => {
    open();
    for (const [path, name] of [
      ["/pico/pico", "/pico"],
      ["/pico/%2520", "/%20"],
      ["/pico/x%2Fy//z/", "/x/y//z/"],
    ] as const) {
      expect((await send(path, { method: "PUT" })).status).toBe(201);
      expect(node.metadata.view.streamByName(name)).not.toBeNull();
    }
  });

  test.each(["/picox", "/%70ico/a", "/Pico"])("%s is outside the mount", async (path) => {
    open();
    expect(isBelowPico(path)).toBe(false);
    const response = await send(path, { method: "PUT" });
    expect(response.status).toBe(404);
    expect(await response.json()).toEqual({ error: expect.stringContaining(path) });
  });

  test("a stream on another node redirects with 307 to its owner's Pico listener, without /pico", async () => {
    open(() => ({ kind: "elsewhere", address: "http://n2.example:4437", node: { nodeId: 2, nodeEpoch: 1 } }));
    const response = await send("/pico/a%20b//c?seq=1", { method: "POST", body: "x" });
    expect(response.status).toBe(307);
    expect(response.headers.get("location")).toBe("http://n2.example:4437/a%20b//c?seq=1");
  });

  test("the admin listener's origin policy applies, with errors in the Pico format", async () => {
    open();
    const disallowed = await send("/pico/s", { method: "PUT", headers: { origin: "https://evil.example" } });
    expect(disallowed.status).toBe(403);
    expect(disallowed.headers.get("access-control-allow-origin")).toBeNull();
    expect(await disallowed.json()).toMatchObject({ error: "permission_denied" });
    const allowed = await send("/pico/s", { method: "PUT", headers: { origin: "https://ops.example" } });
    expect(allowed.status).toBe(201);
    expect(allowed.headers.get("access-control-allow-origin")).toBe("https://ops.example");
    const preflight = await send("/pico/s", { method: "OPTIONS", headers: { origin: "https://ops.example" } });
    expect(preflight.status).toBe(204);
    expect(preflight.headers.get("access-control-allow-headers")).toContain("Pico-Producer-Id");
  });

  test.each([
    ["script", 403],
    ["style", 403],
    ["worker", 403],
    ["object", 403],
    ["empty", 200],
    ["document", 200],
  ])("a read with Sec-Fetch-Dest %s returns %i", async (destination, status) => {
    open();
    await send("/pico/s", { method: "PUT", headers: { "content-type": "text/javascript" } });
    await send("/pico/s", { method: "POST", headers: TEXT, body: "steal()" });
    const headers = { "sec-fetch-dest": destination, "sec-fetch-site": "same-origin" };
    expect((await send("/pico/s?format=raw", { headers })).status).toBe(status);
  });

  test("requests return 503 with Retry-After before the node serves and once it is stopping", async () => {
    const check = async () => {
      for (const method of ["GET", "PUT", "POST"]) {
        const response = await send("/pico/s", { method });
        expect(response.status).toBe(503);
        expect(response.headers.get("retry-after")).toBe("1");
        expect(await response.json()).toMatchObject({ error: "unavailable" });
      }
      expect((await send("/health")).status).toBe(200);
    };
    await check();
    open();
    expect((await send("/pico/s", { method: "PUT" })).status).toBe(201);
    admin.pico.close();
    await check();
    // The protocol's statistics count all of these requests, and no other request to the listener.
    expect([traffic.overloadCount, traffic.errorCount("unavailable")]).toEqual([6, 6]);
    expect(traffic.operations.get("create")?.responses).toEqual({ "2xx": 1, "3xx": 0, "4xx": 0, "5xx": 2 });
    expect(traffic.operations.get("read")?.durations.count).toBe(2);
  });

  test("a broken invariant still stops the node after shutdown has begun", async () => {
    const broken: unknown[] = [];
    const { promise: page, reject } = Promise.withResolvers<never>();
    const service: StreamService = Object.assign(Object.create(node.streams), { read: () => page });
    admin.pico.open({ ...testContext(service, stopping.signal), onInvariantBroken: (error) => broken.push(error) });
    const response = send("/pico/s");
    while (admin.listener.pendingRequests < 1) await quiet();
    admin.pico.close();
    const error = new InvariantError("a test broke it");
    reject(error);
    expect((await response).status).toBe(500);
    expect(broken).toEqual([error]);
  });

  test("an event stream sends its headers immediately, and keeps the listener busy until shutdown ends it", async () => {
    open();
    await send("/pico/s", { method: "PUT", headers: TEXT });
    // The headers arrive before any record, so fetch resolves.
    const live = await send("/pico/s?live=sse&seq=now");
    expect(live.headers.get("content-type")).toBe("text/event-stream");
    const poll = send("/pico/s?live=long-poll&seq=now");
    while (node.streams.waiterCount < 2) await quiet();
    let isIdle = false;
    const idle = admin.listener.whenIdle(60_000).then(() => {
      isIdle = true;
    });
    await quiet();
    expect(isIdle).toBe(false);
    stopping.abort();
    admin.pico.close();
    expect(await live.text()).toContain("event: control");
    expect((await poll).status).toBe(204);
    await idle;
    expect(admin.listener.pendingRequests).toBe(0);
  });

  test("an HTTP/1.0 request without Host gets a response", async () => {
    open();
    const { hostname, port } = new URL(admin.address);
    const response = await new Promise<string>((resolve, reject) => {
      const socket = connect(Number(port), hostname, () => socket.write("GET /pico/s HTTP/1.0\r\n\r\n"));
      socket.on("data", (bytes) => {
        socket.destroy();
        resolve(bytes.toString());
      });
      socket.on("error", reject);
    });
    expect(response).toStartWith("HTTP/1.1 404");
  });
});
