import { afterEach, expect, test } from "bun:test";
import { PicoError } from "../../../src/lib/errors.ts";
import type { StreamService } from "../../../src/streams/stream-service.ts";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

let listeners: TestListeners | null = null;
afterEach(async () => {
  await listeners?.stop();
});

/** A gate that is shut when an answer is on its way out, as a process that was stopped there would find it. */
class ShutGate {
  isOpen = false;
  asked = 0;
  readonly opened = Promise.withResolvers<void>();

  whenOpen(): Promise<void> {
    this.asked += 1;
    return this.opened.promise;
  }

  /** Resolves once so many answers wait at it. */
  async untilAsked(count: number): Promise<void> {
    while (this.asked < count) await new Promise((resolve) => setImmediate(resolve));
  }

  open(): void {
    this.isOpen = true;
    this.opened.resolve();
  }
}

const requests = ["/a", "/a?seq=99", "/missing"];

test("the last look before an answer leaves is behind all else: it is held, whatever it says, and leaves once the gate opens", async () => {
  for (const protocol of ["pico", "durableStreams"] as const) {
    const gate = new ShutGate();
    const stream = new FakeStream("/a");
    stream.push("x");
    listeners = listenTo(stream, { gate });
    const base = listeners[protocol];
    const statuses: number[] = [];
    const asking = ["/a", "/missing"].map((path) => fetch(`${base}${path}`).then(({ status }) => statuses.push(status)));
    asking.push(fetch(`${base}/a`, { method: "HEAD" }).then(({ status }) => statuses.push(status)));
    await gate.untilAsked(3);
    expect([protocol, statuses]).toEqual([protocol, []]);
    gate.open();
    await Promise.all(asking);
    expect(statuses.sort()).toEqual([200, 200, 404]);
    await listeners.stop();
  }
});

test("where it does not open the answer is 503 with a time to come back, event streams too", async () => {
  const gate = new ShutGate();
  const stream = new FakeStream("/a");
  stream.push("x");
  listeners = listenTo(stream, { gate });
  const asking = [...requests, "/a?live=sse"].map((path) => fetch(`${listeners?.pico}${path}`));
  await gate.untilAsked(asking.length);
  gate.opened.reject(new PicoError("unavailable", "no proof", { retryAfterSeconds: 1 }));
  for (const answer of await Promise.all(asking)) {
    expect([answer.status, answer.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(await answer.text()).not.toContain("x\n");
  }
});

test("what sends elsewhere, or says that nobody can tell, is not held", async () => {
  const gate = new ShutGate();
  const elsewhere = { kind: "elsewhere", address: "http://127.0.0.1:9", node: { nodeId: 2, nodeEpoch: 1 } } as const;
  listeners = listenTo(new FakeStream("/a"), { gate, router: { route: () => elsewhere, isLost: () => false } });
  expect((await fetch(`${listeners.pico}/a`, { redirect: "manual" })).status).toBe(307);
  await listeners.stop();
  const nobody = { kind: "unavailable", retryAfterSeconds: 1, reason: "in recovery" } as const;
  listeners = listenTo(new FakeStream("/a"), { gate, router: { route: () => nobody, isLost: () => false } });
  for (const base of [listeners.pico, listeners.durableStreams]) expect((await fetch(`${base}/a`)).status).toBe(503);
});

test("what a request has done, or may have done, is told whatever the gate does: after a 503 clients do it again", async () => {
  class TakingStream extends FakeStream {
    override append: StreamService["append"] = async () => {
      if (this.isClosed) throw new PicoError("durability", "whether the append will be durable is open");
      return { kind: "appended", startOffset: 0, nextOffset: 1, timestampMs: 1, isClosed: false, producerSeq: null };
    };
    override trim = async () => ({ startOffset: 1 });
    override delete = async () => undefined;
    override create = async () => ({ isNew: !this.isClosed, info: this.head(this.name) });
  }
  const stream = new TakingStream("/a");
  const gate = new ShutGate();
  gate.opened.reject(new PicoError("unavailable", "no proof", { retryAfterSeconds: 1 }));
  gate.opened.promise.catch(() => undefined);
  listeners = listenTo(stream, { gate });
  for (const base of [listeners.pico, listeners.durableStreams]) {
    const ask = async (method: string, body: string | null = null) =>
      (await fetch(`${base}/a`, { method, body, headers: { "content-type": "text/plain" } })).status;
    stream.isClosed = false;
    expect([await ask("POST", "x"), await ask("DELETE"), await ask("PUT")]).toEqual([base === listeners.pico ? 200 : 204, 204, 201]);
    stream.isClosed = true;
    expect(await ask("POST", "x")).toBe(500);
    // Nothing was done: what the stream is like is for its owner to say.
    expect(await ask("PUT")).toBe(503);
  }
  expect((await fetch(`${listeners.pico}/a`, { method: "POST", headers: { "pico-trim-seq": "1" } })).status).toBe(200);
});
