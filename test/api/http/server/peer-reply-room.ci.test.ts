/** What a node with little memory builds and keeps for the calls of another node. */

import { afterAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { PeerReplyRoom, ROOM_WAIT_MS_MAX } from "../../../../src/api/http/server/peer-reply-room.ts";
import { ResponseBudget } from "../../../../src/domain/memory/response-budget.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { LocalSegments } from "../../../../src/services/topics/segments/local-segments.ts";
import { ok, ROOT, send } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { startProxyCluster } from "../proxy/proxy-cluster.ts";

setDefaultTimeout(120_000);

const RECORD_BYTES = 100 * KIB;
const RECORD_COUNT = 5;
const BODY = "x".repeat(RECORD_BYTES);

const cluster = await startProxyCluster(2, { memoryLimit: { bytes: 256 * MIB, source: "flag" } });
afterAll(() => cluster[Symbol.asyncDispose]());
const [owner, peer] = cluster.nodes.map(({ pico }) => pico);

await ok(ROOT, `${owner}/topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
for (let count = 0; count < RECORD_COUNT; count++) await ok(ROOT, `${owner}/topic`, { method: "POST", body: BODY });
await eventually(async () => (await send(ROOT, `${peer}/topic`, { method: "HEAD" })).ok);

async function readThroughPeer(): Promise<number> {
  const response = await send(ROOT, `${peer}/topic?bytes=${MIB}`);
  expect(response.status).toBe(200);
  return (await response.text()).split(BODY).length - 1;
}

/** Makes the budget look full to replies to other nodes, but not to responses to clients. */
function fillBudgetForReplies() {
  const { tryReserve } = PeerReplyRoom.prototype;
  return spyOn(PeerReplyRoom.prototype, "tryReserve").mockImplementation(function (this: PeerReplyRoom, bytes) {
    using _full = spyOn(ResponseBudget.prototype, "check").mockImplementation(() => {
      throw unavailable("no room");
    });
    return tryReserve.call(this, bytes);
  });
}

test("a page for another node is cut to the request's share, and the reader still gets all records", async () => {
  // The first page that is fitted is that of the client.
  using _shares = spyOn(ResponseBudget.prototype, "fitPage").mockReturnValue(RECORD_BYTES).mockReturnValueOnce(MIB);
  using reads = spyOn(LocalSegments.prototype, "read");
  expect(await readThroughPeer()).toBeGreaterThan(1);
  expect(new Set(reads.mock.calls.map(([{ bytesMax }]) => bytesMax))).toEqual(new Set([RECORD_BYTES]));
});

test("a page without room waits, and is read again once it is reserved", async () => {
  using full = fillBudgetForReplies();
  using reads = spyOn(LocalSegments.prototype, "read");
  const reading = readThroughPeer();
  await eventually(() => full.mock.calls.length >= 3);
  expect(reads).toHaveBeenCalledTimes(1);
  full.mockRestore();
  expect(await reading).toBe(RECORD_COUNT);
  expect(reads).toHaveBeenCalledTimes(2);
});

test("the reply to a receive counts until it is sent, but neither it nor a settlement waits for room", async () => {
  const queue = "/_sys/queues/jobs";
  await ok(ROOT, `${owner}${queue}`, { method: "PUT", body: {} });
  await ok(ROOT, `${owner}${queue}/messages`, { method: "POST", body: { body: BODY } });
  using full = fillBudgetForReplies();
  using reservations = spyOn(ResponseBudget.prototype, "reserveRegardlessUntil");
  const { messages } = await (await send(ROOT, `${peer}${queue}/receive`, { method: "POST", body: { waitMs: 20_000 } })).json();
  const budgets = reservations.mock.contexts.filter((_, at) => (reservations.mock.calls[at]?.[0] ?? 0) >= RECORD_BYTES);
  expect(budgets).toHaveLength(2);
  await ok(ROOT, `${peer}${queue}/settle`, { method: "POST", body: { ack: [messages[0].receipt] } });
  expect(full).not.toHaveBeenCalled();
});

test("a wait for room ends with an error that the sender retries", async () => {
  const clock = new ManualClock();
  using _full = fillBudgetForReplies();
  const room = new PeerReplyRoom(clock, openExchange(new Request("http://localhost/"), null), new AbortController().signal);
  const outcome = room.reserve(MIB).catch((error: unknown) => error);
  await clock.advance(ROOM_WAIT_MS_MAX);
  expect(await outcome).toMatchObject({ code: "unavailable" });
});
