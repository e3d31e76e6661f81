import { afterEach, describe, expect, test } from "bun:test";
import { createDurableStreamsListener } from "../../../src/api/http/durable-streams/listener.ts";
import { createPicoListener } from "../../../src/api/http/pico/listener.ts";
import type { ProtocolContext } from "../../../src/api/http/pipeline/context.ts";
import type { HttpListener } from "../../../src/api/http/server/listener.ts";
import { RequestBodies } from "../../../src/api/http/server/request-body.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { silentLogger } from "../../../src/lib/telemetry/log.ts";
import type { Route } from "../../../src/services/ownership/router.ts";
import { eventually } from "../../support/eventually.ts";
import { testContext } from "../../support/test-listener.ts";
import { FakeStream } from "./fake-streams.ts";

const open: HttpListener[] = [];

afterEach(async () => {
  for (const listener of open.splice(0)) await listener.stop(0);
});

interface Setup {
  readonly stream?: FakeStream;
  readonly route?: (name: string) => Route;
  readonly log?: ProtocolContext["log"];
  readonly onInvariantBroken?: ProtocolContext["onInvariantBroken"];
  readonly stopping?: AbortController;
}

const NOTHING_COMMITTED: ProtocolContext["committed"] = { head: unread, read: unread };

function unread(): Promise<never> {
  throw new Error("unexpected committed read");
}

function start(create: (context: ProtocolContext) => HttpListener, setup: Setup = {}) {
  const context = testContext(setup.stream ?? new FakeStream("/s"), (setup.stopping ?? new AbortController()).signal, {
    settings: { longPollSeconds: 60, sseSeconds: 60, pageBytes: 64 * 1024 },
    bodies: new RequestBodies(1024),
    committed: NOTHING_COMMITTED,
    router: { route: setup.route ?? (() => ({ kind: "here" })), isLost: () => false },
  });
  const listener = create({
    ...context,
    log: setup.log ?? silentLogger,
    onInvariantBroken: setup.onInvariantBroken ?? context.onInvariantBroken,
  });
  open.push(listener);
  const { address } = listener.listen({ hostname: "127.0.0.1", port: 0 });
  return { listener, address, fetch: (target: string, init?: RequestInit) => fetch(address + target, { redirect: "manual", ...init }) };
}

const LISTENERS = [
  ["pico", createPicoListener],
  ["durableStreams", createDurableStreamsListener],
] as const;

describe.each(LISTENERS)("the %s listener", (kind, create) => {
  test("a request for another node's stream gets 307 with the original path and query, before its body and method are checked", async () => {
    const { fetch } = start(create, {
      route: () => ({ kind: "elsewhere", address: "http://n2.example:4437", node: { nodeId: 2, nodeEpoch: 1 } }),
    });
    const target = "/a%20b//c?offset=1&x=%2B";
    for (const method of ["GET", "POST", "PUT", "DELETE", "HEAD", "PATCH"]) {
      const body = method === "POST" || method === "PUT" ? "x".repeat(5000) : null;
      const response = await fetch(target, { method, body });
      expect(response.status).toBe(307);
      expect(response.headers.get("location")).toBe(`http://n2.example:4437${target}`);
      expect(response.headers.get("cache-control")).toBe("no-store");
      expect(response.headers.get("x-content-type-options")).toBeNull();
      expect(await response.text()).toBe("");
    }
    expect((await fetch(target, { method: "OPTIONS" })).status).toBe(204);
  });

  test("the router receives the decoded name and the listener kind", async () => {
    const calls: unknown[] = [];
    const router: ProtocolContext["router"] = {
      route(...args) {
        calls.push(args);
        return { kind: "unavailable", retryAfterSeconds: 3, reason: "no" };
      },
      isLost: () => false,
    };
    const { fetch } = start((context) => create({ ...context, router }));
    await fetch("/a%20b/%2561");
    expect(calls).toEqual([["/a b/%61", kind]]);
  });

  test("a stream that no node can serve now gets 503 with code unavailable and Retry-After", async () => {
    const { fetch } = start(create, { route: () => ({ kind: "unavailable", retryAfterSeconds: 3, reason: "in recovery" }) });
    const response = await fetch("/s");
    expect(response.status).toBe(503);
    expect(response.headers.get("retry-after")).toBe("3");
    expect(response.headers.get("cache-control")).toBe("no-store");
    expect(await response.json()).toEqual({ error: "unavailable", message: "in recovery" });
  });

  test("an unexpected error gets 500 without its message, and is logged with its cause", async () => {
    const stream = new FakeStream("/s");
    const cause = new TypeError("secret detail");
    stream.beforeRead = () => {
      throw cause;
    };
    const logged: unknown[] = [];
    const { fetch } = start(create, { stream, log: { error: (message, fields) => logged.push([message, fields?.error]) } });
    const response = await fetch("/s");
    expect(response.status).toBe(500);
    expect(await response.text()).not.toContain("secret");
    expect(logged).toEqual([["request failed", cause]]);
  });

  test("a broken invariant is reported to the node, and other failures are not", async () => {
    const stream = new FakeStream("/s");
    const broken: unknown[] = [];
    const { fetch } = start(create, { stream, onInvariantBroken: (error) => broken.push(error) });
    const causes = [new Error("a failure"), new InvariantError("a broken invariant")];
    for (const cause of causes) {
      stream.beforeRead = () => {
        throw cause;
      };
      expect((await fetch("/s")).status).toBe(500);
    }
    expect(broken).toEqual([causes[1]]);
  });

  test("a body over the limit is 413, declared or chunked, and reaches no stream", async () => {
    const { fetch } = start(create);
    const declared = await fetch("/s", { method: "POST", body: "x".repeat(1025), headers: { "content-type": "text/plain" } });
    expect(declared.status).toBe(413);
    const chunks = new ReadableStream({
      pull(controller) {
        controller.enqueue(new Uint8Array(600));
      },
    });
    const chunked = await fetch("/s", { method: "POST", body: chunks, headers: { "content-type": "text/plain" } });
    expect(chunked.status).toBe(413);
  });

  test("a stop ends event streams cleanly, completes waiting polls, and leaves no request pending", async () => {
    const stopping = new AbortController();
    const { listener, fetch } = start(create, { stopping });
    const events = await fetch("/s?offset=now&seq=now&live=sse");
    const poll = fetch("/s?offset=now&seq=now&live=long-poll");
    await eventually(() => listener.pendingRequests >= 2);
    stopping.abort();
    const stopped = listener.stop(10_000);
    expect(await events.text()).toContain("event: control");
    expect((await poll).status).toBe(204);
    await stopped;
    expect(listener.pendingRequests).toBe(0);
  });

  test("a long poll gets 404, not the new stream's record, if its stream is recreated between its wait and its read", async () => {
    const stream = new FakeStream("/s");
    const { listener, fetch } = start(create, { stream });
    const poll = fetch("/s?offset=now&seq=now&live=long-poll");
    await eventually(() => listener.pendingRequests >= 1 && stream.reads >= 1);
    stream.beforeRead = () => {
      stream.streamId = 2;
    };
    stream.push("from the new stream");
    const response = await poll;
    expect(response.status).toBe(404);
    expect(await response.text()).not.toContain("from the new stream");
  });

  test("event streams are not compressed, whatever encodings the client accepts", async () => {
    const stream = new FakeStream("/s");
    stream.push("a");
    stream.isClosed = true;
    const { fetch } = start(create, { stream });
    const response = await fetch("/s?offset=-1&seq=0&live=sse", { headers: { "accept-encoding": "gzip, br" } });
    expect(response.headers.get("content-encoding")).toBeNull();
    expect(response.headers.get("x-accel-buffering")).toBe("no");
    expect(await response.text()).toContain("event: data");
  });

  test("listening on a port in use throws an error that names the port", () => {
    const port = Number(new URL(start(create).address).port);
    expect(() => start((context) => retargeted(create(context), port))).toThrow(`127.0.0.1:${port}: the address is in use`);
    open.pop();
  });
});

test.each([
  ["pico", createPicoListener, 409, null],
  ["durableStreams", createDurableStreamsListener, 503, "1"],
] as const)("a long poll of %s whose stream moves while it waits gets a retryable error", async (_, create, status, retryAfter) => {
  const stream = new FakeStream("/s");
  const { fetch } = start(create, { stream });
  const poll = fetch("/s?offset=-1&seq=now&live=long-poll");
  await eventually(() => stream.waitCount >= 1);
  stream.isMoved = true;
  stream.wake();
  const response = await poll;
  expect([response.status, response.headers.get("retry-after")]).toEqual([status, retryAfter]);
});

/** Wraps a listener so that it binds to `port`. */
function retargeted(listener: HttpListener, port: number): HttpListener {
  return { ...listener, pendingRequests: 0, listen: ({ hostname }) => listener.listen({ hostname, port }) };
}
