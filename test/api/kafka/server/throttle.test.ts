import { expect, test } from "bun:test";
import type { Handlers } from "../../../../src/api/kafka/handler.ts";
import type { ApiName } from "../../../../src/api/kafka/wire/apis.ts";
import { ROOT_SCOPE } from "../../../../src/domain/auth/scope.ts";
import type { TokenLimits } from "../../../../src/domain/auth/token-limits.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { Account } from "../../../../src/services/auth/account.ts";
import { Grant } from "../../../../src/services/auth/grant.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { buildBatch, decodeOrWrap, textRecord, unpackRecords } from "../support/batches.ts";
import { decodeResponse } from "../support/client-frames.ts";
import { type FakeSocket, fakeListener, frameOf } from "./fake-listener.ts";

const SOURCE = { nowMs: () => 0, token: () => null, watch: () => () => {} };

/** Every client is anonymous, and gets the grant that is current when it connects. */
function start(limits: TokenLimits | undefined, budgetBytes = 256 * MIB) {
  const produced: number[] = [];
  const handlers: Handlers = {
    Produce: ({ correlationId, body }) => {
      produced.push(correlationId);
      return body.acks === 0 ? null : { responses: [] };
    },
    Fetch: () => ({ responses: [{ topic: "a", partitions: [{ partitionIndex: 0, highWatermark: 0, records: new Uint8Array(30_000) }] }] }),
    Heartbeat: () => ({}),
  };
  const credentials = { anonymous: () => grant, authenticate: () => grant };
  const served = fakeListener(handlers, { credentials, budgetBytes });
  const newGrant = () =>
    new Grant(SOURCE, "anonymous", null, ROOT_SCOPE, new Account({ clock: served.clock, onLimited() {} }, "a", limits, null));
  let grant: Grant = newGrant();
  const useAnotherToken = () => {
    grant = newGrant();
  };
  return { ...served, produced, useAnotherToken };
}

function produce(id: number, sizeBytes: number, acks = -1): Uint8Array {
  return frameOf("Produce", 9, id, { acks, topicData: [{ name: "a", partitionData: [{ index: 0, records: new Uint8Array(sizeBytes) }] }] });
}

const heartbeat = (id: number) => frameOf("Heartbeat", 4, id, {});

function throttleSeconds({ frames, correlationIds }: FakeSocket, api: ApiName, version: number): number[] {
  return frames.map((frame, at) => {
    const body = decodeResponse({ api: api as "Heartbeat", version, correlationId: correlationIds[at] ?? 0 }, frame);
    return Math.round(body.throttleTimeMs / 1000);
  });
}

test("a producer is told how long to pause, and its pipelined batches are held for that long, in order", async () => {
  const { connect, clock, produced } = start({ appendBytesPerSec: 10_000 });
  const socket = connect();
  socket.receive(produce(1, 30_000), produce(2, 900_000), produce(3, 10));
  await clock.advance(1900);
  expect([produced, throttleSeconds(socket, "Produce", 9)]).toEqual([[1], [2]]);
  await clock.advance(200);
  expect([produced, throttleSeconds(socket, "Produce", 9)]).toEqual([
    [1, 2],
    [2, 90],
  ]);
  const other = connect();
  other.receive(heartbeat(1));
  await clock.advance(91_000);
  expect([produced, socket.state, throttleSeconds(other, "Heartbeat", 4)]).toEqual([[1, 2, 3], "open", [0]]);
});

test("a new connection does not escape the pause after a fetch", async () => {
  const { connect, clock } = start({ readBytesPerSec: 10_000 });
  const [first, second] = [connect(), connect()];
  for (const socket of [first, second]) socket.receive(frameOf("Fetch", 12, 1, {}));
  await clock.advance(1900);
  expect([throttleSeconds(first, "Fetch", 12), second.frames]).toEqual([[2], []]);
  await clock.advance(200);
  expect(throttleSeconds(second, "Fetch", 12)).toEqual([3]);
});

test("requests run at the token's rate, and heartbeats at 20 times that without waiting for them", async () => {
  const { connect, clock } = start({ requestsPerSec: 5 });
  const [producer, member] = [connect(), connect()];
  producer.receive(...Array.from({ length: 20 }, (_, id) => produce(id, 10)));
  member.receive(...Array.from({ length: 300 }, (_, id) => heartbeat(id)));
  await clock.advance(1105);
  expect([producer.frames.length, member.frames.length]).toEqual([10, 210]);
});

test("a held batch is dropped if its client gives up and will send it again, but not with acks=0", async () => {
  const { connect, clock, produced, stats, bodies } = start({ appendBytesPerSec: 10_000 });
  const [acknowledged, unacknowledged] = [connect(), connect()];
  acknowledged.receive(produce(1, 30_000), produce(2, 10));
  unacknowledged.receive(produce(3, 10, 0), produce(4, 10, 0));
  for (const socket of [acknowledged, unacknowledged]) socket.terminate();
  await clock.advance(5000);
  expect([produced, stats.connectionCount, bodies.bytesInFlight]).toEqual([[1, 3, 4], 0, 0]);
});

test("a dropped batch is not charged, so clients that time out and send it again do not block their token for good", async () => {
  const { connect, clock, produced } = start({ appendBytesPerSec: 10_000 });
  connect().receive(produce(1, 30_000));
  for (let attempt = 0; attempt < 3; attempt++) {
    const socket = connect();
    socket.receive(produce(2, 30_000));
    await clock.advance(1100);
    socket.terminate();
  }
  expect(produced).toEqual([1, 2]);
});

test("a connection beyond the limit is closed without a response, until another has closed", async () => {
  const { connect, stats } = start({ connections: 1 });
  const open = async () => {
    const socket = connect();
    socket.receive(heartbeat(1));
    await quiet();
    return socket;
  };
  const [first, second] = [await open(), await open()];
  expect([first.frames.length, second.frames.length, second.state, stats.closes.limit]).toEqual([1, 0, "terminated", 1]);
  first.terminate();
  expect([(await open()).frames.length, (await open()).state]).toEqual([1, "terminated"]);
});

test("unfinished frames of one token stop its own connections from reading, but not those of another", () => {
  const { connect, useAnotherToken } = start(undefined, MIB);
  const begin = (sizeBytes: number) => {
    const socket = connect();
    socket.receive(heartbeat(1), produce(2, sizeBytes).subarray(0, -1));
    return socket.isPaused;
  };
  // One connection may overdraw, so that it can complete its frame.
  expect([begin(700 * KIB), begin(100 * KIB), begin(20 * KIB)]).toEqual([false, false, true]);
  useAnotherToken();
  expect(begin(100 * KIB)).toBe(false);
});

test.each(["none", "gzip"] as const)("a producer's subject header is renamed, with compression %s", (compression) => {
  const value = utf8Encoder.encode("a");
  const headers = ["pico-subject", "PICO-Subject", "pico-subjecz"].map((name) => ({ name, value }));
  const batch = buildBatch([textRecord("x".repeat(20_000)), { ...textRecord("y"), headers }], { compression });
  const names = unpackRecords(decodeOrWrap(batch).records).flatMap((record) => record.headers.map(({ name }) => name));
  expect(names).toEqual(["pico-claimed-subject", "pico-claimed-subject", "pico-subjecz"]);
});
