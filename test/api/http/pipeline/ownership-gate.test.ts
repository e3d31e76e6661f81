import { afterEach, expect, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { StreamService } from "../../../../src/services/streams/stream-service.ts";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

let listeners: TestListeners | null = null;
afterEach(async () => {
  await listeners?.stop();
});

/** An ownership gate that starts closed, as a process would find it after a pause. */
class ClosedGate {
  isOpen = false;
  waiterCount = 0;
  readonly opened = Promise.withResolvers<void>();

  whenOpen(): Promise<void> {
    this.waiterCount += 1;
    return this.opened.promise;
  }

  /** Resolves once `count` responses are waiting. */
  async untilWaiting(count: number): Promise<void> {
    while (this.waiterCount < count) await new Promise((resolve) => setImmediate(resolve));
  }

  open(): void {
    this.isOpen = true;
    this.opened.resolve();
  }
}

const requests = ["/a", "/a?seq=99", "/missing"];

test("successful and 404 responses are held until the ownership gate opens", async () => {
  for (const protocol of ["pico", "durableStreams"] as const) {
    const gate = new ClosedGate();
    const stream = new FakeStream("/a");
    stream.push("x");
    listeners = listenTo(stream, { gate });
    const base = listeners[protocol];
    const statuses: number[] = [];
    const pending = ["/a", "/missing"].map((path) => fetch(`${base}${path}`).then(({ status }) => statuses.push(status)));
    pending.push(fetch(`${base}/a`, { method: "HEAD" }).then(({ status }) => statuses.push(status)));
    await gate.untilWaiting(3);
    expect([protocol, statuses]).toEqual([protocol, []]);
    gate.open();
    await Promise.all(pending);
    expect(statuses.sort()).toEqual([200, 200, 404]);
    await listeners.stop();
  }
});

test("if the ownership check fails, reads and event streams get 503 with Retry-After", async () => {
  const gate = new ClosedGate();
  const stream = new FakeStream("/a");
  stream.push("x");
  listeners = listenTo(stream, { gate });
  const pending = [...requests, "/a?live=sse"].map((path) => fetch(`${listeners?.pico}${path}`));
  await gate.untilWaiting(pending.length);
  gate.opened.reject(new PicoError("unavailable", "ownership not verified", { retryAfterSeconds: 1 }));
  for (const response of await Promise.all(pending)) {
    expect([response.status, response.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(await response.text()).not.toContain("x\n");
  }
});

test("redirects and 503 responses are not held", async () => {
  const gate = new ClosedGate();
  const elsewhere = { kind: "elsewhere", address: "http://127.0.0.1:9", node: { nodeId: 2, nodeEpoch: 1 } } as const;
  listeners = listenTo(new FakeStream("/a"), { gate, router: { route: () => elsewhere, isLost: () => false } });
  expect((await fetch(`${listeners.pico}/a`, { redirect: "manual" })).status).toBe(307);
  await listeners.stop();
  const unavailable = { kind: "unavailable", retryAfterSeconds: 1, reason: "in recovery" } as const;
  listeners = listenTo(new FakeStream("/a"), { gate, router: { route: () => unavailable, isLost: () => false } });
  for (const base of [listeners.pico, listeners.durableStreams]) expect((await fetch(`${base}/a`)).status).toBe(503);
});

test("completed and in-doubt writes bypass the gate, because clients would repeat them after a 503", async () => {
  class WritableFakeStream extends FakeStream {
    override append: StreamService["append"] = async () => {
      if (this.isClosed) throw new PicoError("durability", "the outcome of the append is unknown");
      return { kind: "appended", startOffset: 0, nextOffset: 1, timestampMs: 1, isClosed: false, producerSeq: null };
    };
    override trim = async () => ({ startOffset: 1 });
    override delete = async () => undefined;
    override create = async () => ({ isNew: !this.isClosed, info: this.head(this.name) });
  }
  const stream = new WritableFakeStream("/a");
  const gate = new ClosedGate();
  gate.opened.reject(new PicoError("unavailable", "ownership not verified", { retryAfterSeconds: 1 }));
  gate.opened.promise.catch(() => undefined);
  listeners = listenTo(stream, { gate });
  for (const base of [listeners.pico, listeners.durableStreams]) {
    const send = async (method: string, body: string | null = null) =>
      (await fetch(`${base}/a`, { method, body, headers: { "content-type": "text/plain" } })).status;
    stream.isClosed = false;
    expect([await send("POST", "x"), await send("DELETE"), await send("PUT")]).toEqual([base === listeners.pico ? 200 : 204, 204, 201]);
    stream.isClosed = true;
    expect(await send("POST", "x")).toBe(500);
    // This PUT changes nothing and only reports state, which requires ownership.
    expect(await send("PUT")).toBe(503);
  }
  expect((await fetch(`${listeners.pico}/a`, { method: "POST", headers: { "pico-trim-seq": "1" } })).status).toBe(200);
});
