/** Which failures of a forwarded append are repeated. The owner is a stub, and the pauses take no real time. */

import { expect, test } from "bun:test";
import { createPicoListener } from "../../../../src/api/http/pico/listener.ts";
import { RequestForwarder } from "../../../../src/api/http/proxy/forwarder.ts";
import { PeerRejection } from "../../../../src/api/http/proxy/peer-rejection.ts";
import { AVOID_PEER_MS, Resender } from "../../../../src/api/http/proxy/resender.ts";
import { findRoute } from "../../../../src/api/http/routes/table.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { ForwardHeaders } from "../../../../src/api/http/server/forward-headers.ts";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { nodeStopping } from "../../../../src/lib/errors.ts";
import { Handovers } from "../../../../src/services/ownership/handovers.ts";
import { OwnerDownError } from "../../../../src/services/ownership/owner-down.ts";
import { HOLD_MS_MAX } from "../../../../src/services/ownership/request-holds.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { testContext } from "../../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

const OWNER = { nodeId: 2, nodeEpoch: 1 };
const PAUSE_MS = 1000;
const HANDOVER = { "pico-handover": "true" };

const rejection = (headers = {}) => Response.json({ error: "unavailable" }, { status: 503, headers: { "retry-after": "1", ...headers } });

/** Returns the client's status, and the number of times that the owner has received the whole body. */
async function append(respond: (attempt: number) => Response, { sizeBytes = 10, attemptMs = 0 } = {}) {
  let attempts = 0;
  using owner = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      if ((await request.bytes()).length === sizeBytes) attempts += 1;
      clock.stall(attemptMs);
      return respond(attempts);
    },
  });
  const clock = new ManualClock();
  const stopping = new AbortController().signal;
  const view = { transferringCount: 0 };
  const metadata = { view, registration: { nodeId: 1, nodeEpoch: 1 }, onApplied() {} } as never;
  const handovers = new Handovers({ clock, metadata, stopping });
  const router = { route: () => ({ kind: "elsewhere", address: owner.url.origin, node: OWNER }) as const, isLost: () => false };
  const bodies = new RequestBodies(400_000, { bytesInFlightMax: 600_000 });
  const marks = new ForwardHeaders(() => "secret");
  const onHandover = () => handovers.noteReport();
  const forwarder = new RequestForwarder({ marks, router, bodies, clock, log: silentLog, longPollSeconds: 25, stopping, onHandover });
  const holds = { pause: () => clock.advance(PAUSE_MS).then(() => true) } as never;
  const edge = createPicoListener({
    ...testContext(new FakeStream("/none"), stopping, { clock, bodies }),
    router,
    forwarder,
    handovers,
    holds,
  });
  const init = { method: "POST", headers: { "content-length": String(sizeBytes) }, body: "x".repeat(sizeBytes) };
  const response = await edge.serve(new Request("http://localhost/s", init));
  expect(bodies.bytesInFlight).toBe(0);
  expect(response.headers.has("pico-handover")).toBe(false);
  return { status: response.status, attempts };
}

test.each([10, 200_000])("an append of %d bytes is repeated until the handover is over", async (sizeBytes) => {
  expect(await append((attempt) => (attempt < 3 ? rejection(HANDOVER) : new Response()), { sizeBytes })).toEqual({
    status: 200,
    attempts: 3,
  });
});

test("an append is repeated for a limited time", async () => {
  expect(await append(() => rejection(HANDOVER))).toEqual({ status: 503, attempts: 1 + HOLD_MS_MAX / PAUSE_MS });
});

test.each([
  ["a rejection without a handover", () => rejection()],
  ["a rejection with a long delay", () => rejection({ ...HANDOVER, "retry-after": "5" })],
  ["a gateway's 503", () => new Response("upstream reset", { status: 503, headers: { ...HANDOVER, "retry-after": "1" } })],
  ["an unknown outcome", () => Response.json({ error: "unknown_outcome" }, { status: 500, headers: HANDOVER })],
])("%s is passed on at once", async (_, respond) => {
  expect(await append(respond)).toEqual({ status: respond().status, attempts: 1 });
});

test("a body that there is no room to keep is forwarded once", async () => {
  expect(await append(() => rejection(HANDOVER), { sizeBytes: 350_000 })).toEqual({ status: 503, attempts: 1 });
});

test("an append that the owner has held for the whole time is not repeated", async () => {
  expect(await append(() => rejection(HANDOVER), { attemptMs: HOLD_MS_MAX })).toEqual({ status: 503, attempts: 1 });
});

/** The node's only peer fails the first request with `error`. `post` returns a status, or the code of an error. */
function stoppingNode(error: Error) {
  const clock = new ManualClock();
  const peer = { kind: "elsewhere", address: "http://node-2", node: OWNER };
  let attempts = 0;
  const deps = {
    clock,
    handovers: { substitutes: (_, excluded) => (excluded.has(peer.address) ? [] : [peer]) },
    holds: { pause: async () => true },
    forwarder: { relay: async () => (attempts++ === 0 ? Promise.reject(error) : new Response()) },
    routeOf: (exchange) => findRoute("pico", exchange, null)?.route,
    stopping: AbortSignal.abort(),
  };
  const resender = new Resender(deps as never, () => Promise.reject(nodeStopping()));
  const post = (path: string) =>
    resender.serve(openExchange(new Request(`http://localhost${path}`, { method: "POST" }), null)).then(
      ({ status }) => status,
      ({ code }) => code,
    );
  return { clock, post };
}

test("a stopping node tries a peer again soon after a failed connection", async () => {
  const { clock, post } = stoppingNode(new OwnerDownError("refused", OWNER, "unreachable"));
  expect([await post("/s"), await post("/s")]).toEqual(["unavailable", "unavailable"]);
  await clock.advance(AVOID_PEER_MS);
  expect(await post("/s")).toBe(200);
});

test.each(["purge", "redrive", "messages/a/retry", "messages"])("a relayed POST of %s that a peer rejects is repeated", async (route) => {
  const path = `/_sys/queues/jobs/${route}`;
  expect(await stoppingNode(new PeerRejection(rejection())).post(path)).toBe(200);
});
