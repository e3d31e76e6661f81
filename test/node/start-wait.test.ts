/** Requests that arrive while a node is starting. */
import { expect, spyOn, test } from "bun:test";
import { freePort } from "../../scripts/free-port.ts";
import { StartGate } from "../../src/api/http/pipeline/start-gate.ts";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { logSlowStart } from "../../src/node/slow-start-log.ts";
import { eventually } from "../support/eventually.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { silentLog } from "../support/silent-log.ts";

const JSON_TYPE = { "content-type": "application/json" };
/** An ApiVersions request of version 0, with the correlation id 7. */
const API_VERSIONS = Buffer.from("0000000a0012000000000007ffff", "hex");

/** Starts a node that binds its listeners, and then does not register until `finish` is called. */
async function pausedStart() {
  const ports = { pico: await freePort(), durableStreams: await freePort(), admin: await freePort(), kafka: await freePort() };
  const listen = (port: number) => ({ listen: { host: "127.0.0.1", port }, advertisedUrl: null });
  const [bound, resumed] = [Promise.withResolvers<() => void>(), Promise.withResolvers<void>()];
  const { start } = NodeCore.prototype;
  const paused = spyOn(NodeCore.prototype, "start").mockImplementation(async function (this: NodeCore, addresses, onDegraded = () => {}) {
    bound.resolve(onDegraded);
    await resumed.promise;
    return start.call(this, addresses, onDegraded);
  });
  const waits = spyOn(StartGate.prototype, "wait");
  const starting = MemoryNode.start({
    pico: listen(ports.pico),
    durableStreams: listen(ports.durableStreams),
    admin: listen(ports.admin),
    kafka: { ...listen(ports.kafka), advertised: null, createsTopics: true },
  });
  return {
    ports,
    degrade: await bound.promise,
    finish: resumed.resolve,
    send: async (listener: keyof typeof ports, path: string, init: RequestInit = {}) =>
      (await fetch(`http://127.0.0.1:${ports[listener]}${path}`, init)).status,
    whenWaiting: (count: number) => eventually(`${count} requests wait`, async () => waits.mock.calls.length >= count),
    async [Symbol.asyncDispose]() {
      resumed.resolve();
      await (await starting)[Symbol.asyncDispose]();
      paused.mockRestore();
      waits.mockRestore();
    },
  };
}

/** Resolves with the correlation id of the response, or null if the connection is closed without one. */
async function askKafka(port: number): Promise<number | null> {
  const { promise, resolve } = Promise.withResolvers<number | null>();
  using socket = await Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: { data: (_, bytes) => resolve(bytes.readInt32BE(4)), close: () => resolve(null) },
  });
  socket.write(API_VERSIONS);
  return await promise;
}

test("requests on every listener wait for the start, while the probes and reports respond", async () => {
  await using node = await pausedStart();
  const results = [
    node.send("pico", "/a", { method: "PUT", headers: JSON_TYPE, body: "1" }),
    node.send("pico", "/topic", { method: "PUT", headers: { ...JSON_TYPE, "pico-partitions": "2" } }),
    node.send("durableStreams", "/b", { method: "PUT" }),
    node.send("admin", "/pico/c", { method: "PUT" }),
    node.send("admin", "/admin/gc", { method: "POST", headers: JSON_TYPE, body: '{"holdSeconds": 1}' }),
    node.send("admin", "/admin/catalog"),
    askKafka(node.ports.kafka),
  ];
  await node.whenWaiting(results.length);
  const reports = ["/health", "/ready", "/metrics", "/admin/activity", "/admin/cluster"].map((path) => node.send("admin", path));
  expect(await Promise.all(reports)).toEqual([200, 503, 200, 200, 200]);
  const probe = () => Promise.all([node.send("pico", "/_sys/ready"), node.send("durableStreams", "/_sys/ready", { method: "HEAD" })]);
  expect(await probe()).toEqual([503, 503]);
  node.finish();
  expect(await Promise.all(results)).toEqual([201, 201, 201, 201, 200, 200, 7]);
  expect(await probe()).toEqual([200, 200]);
}, 180_000);

test("a request whose client gave up during the start has no effect", async () => {
  await using node = await pausedStart();
  const abort = new AbortController();
  const abandoned = node.send("pico", "/a", { method: "PUT", signal: abort.signal }).catch(() => "aborted");
  await node.whenWaiting(1);
  abort.abort();
  expect(await abandoned).toBe("aborted");
  // The node sees the close before this later request.
  const later = node.send("pico", "/b", { method: "PUT" });
  await node.whenWaiting(2);
  node.finish();
  expect([await later, await node.send("pico", "/a")]).toEqual([201, 404]);
}, 180_000);

test("the wait ends when the node finds that it cannot write", async () => {
  await using node = await pausedStart();
  const results = [node.send("pico", "/a", { method: "PUT" }), node.send("pico", "/"), askKafka(node.ports.kafka)];
  await node.whenWaiting(results.length);
  node.degrade();
  expect(await Promise.all(results)).toEqual([503, 200, null]);
}, 180_000);

test("a slow start logs its current step at doubling intervals, until it ends", async () => {
  const clock = new ManualClock();
  const lines: unknown[] = [];
  const ended = new AbortController();
  const log = { ...silentLog, info: (_: string, fields?: object) => void lines.push(fields) };
  void logSlowStart(clock, log, () => (clock.monotonicMs() < 5000 ? "the store" : "the database"), ended.signal);
  await clock.advance(10_000);
  ended.abort();
  await clock.advance(100_000);
  expect(lines).toEqual([
    { waitingFor: "the store", elapsedMs: 3000 },
    { waitingFor: "the database", elapsedMs: 9000 },
  ]);
});
