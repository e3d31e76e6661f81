/** Requests that a client sends to its coordinator without waiting for the responses, on a node whose WAL is slow. */

import { expect, test } from "bun:test";
import { groupHandlers } from "../../../../src/api/kafka/groups/handlers.ts";
import type { KafkaContext } from "../../../../src/api/kafka/handler.ts";
import { Notices } from "../../../../src/api/kafka/notices.ts";
import { Partitions } from "../../../../src/api/kafka/partitions.ts";
import { transactionHandlers } from "../../../../src/api/kafka/transactions/handlers.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { NO_AUDITOR } from "../../../../src/services/audit/acts.ts";
import { create, NodeGroup } from "../../../services/ownership/node-group.ts";
import { NO_ADDRESSES } from "../../../support/core-settings.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { fakeListener, frameOf } from "../server/fake-listener.ts";
import { decodeResponse } from "../support/client-frames.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { fetchOffset, GROUP, RawProducer, TOPIC } from "../transactions/producer.ts";
import { ConsumerClient } from "./consumer-client.ts";
import { GroupClient } from "./group-client.ts";

const WRITE_MS = 200;
const POSITIONS = Array.from({ length: 12 }, (_, at) => at + 1);
/** The first request starts a write of its own, and the others share the next. */
const SHARED_MS_MAX = 3 * WRITE_MS;

async function start(nodes: NodeGroup) {
  const { clock } = nodes;
  const bucket = new MemoryObjectStore(clock);
  const node = await nodes.open(1, {}, new ObjectWal(bucket, "c"));
  await settled(node.start(NO_ADDRESSES));
  await create(node, `/${TOPIC}`);
  const store = bucket.create.bind(bucket);
  bucket.create = async (...request) => {
    await new Promise<void>((resolve) => clock.schedule(WRITE_MS, resolve));
    return store(...request);
  };

  const { metadata, groups, transactions, router, gate } = node;
  const context = {
    clock,
    metadata,
    groups,
    transactions,
    log: silentLog,
    auditor: NO_AUDITOR,
    notices: new Notices(clock, silentLog),
    settings: { budgets: AMPLE_BUDGETS, clusterId: "test", rebalanceDelayMs: 0, sessionTimeoutMs: 45_000 },
    responses: { shareBytes: MIB },
    partitions: new Partitions({ clock, metadata, router, gate }),
    brokers: { list: () => [], coordinatorOf: () => ({ registration: metadata.registration }) },
  } as unknown as KafkaContext;
  const socket = fakeListener({ ...groupHandlers(context), ...transactionHandlers(context) }).connect();
  let sentCount = 0;
  // Decoding checks the correlation id, and so the order of the responses.
  const request: RawKafkaClient["request"] = async (api, version, body) => {
    const correlationId = sentCount++;
    socket.receive(frameOf(api, version, correlationId, body));
    while (socket.frames.length <= correlationId && socket.state === "open") await quiet();
    return decodeResponse({ api, version, correlationId }, socket.frames[correlationId] ?? new Uint8Array());
  };
  /** Advances the clock until the work is done. */
  const finish = async <Result>(work: Promise<Result>, limitMs?: number): Promise<Result> => {
    await nodes.until("the responses have arrived", () => Bun.peek.status(work) !== "pending", limitMs);
    return work;
  };
  return { connection: { request } as RawKafkaClient, finish };
}

test("commits and the heartbeats between them share a write, and take effect in order", async () => {
  using nodes = new NodeGroup();
  const { connection, finish } = await start(nodes);
  const member = await finish(new GroupClient(connection, GROUP, TOPIC).start());
  const requests = POSITIONS.flatMap((position) => [member.commit({ 0: position }), member.heartbeat(), member.offsets([0])]);
  const expected = POSITIONS.flatMap((position) => ["NONE", "NONE", `${TOPIC}/0=${position}:`]);
  expect(await finish(Promise.all(requests), SHARED_MS_MAX)).toEqual(expected);
});

test("so do those of a member with the consumer protocol", async () => {
  using nodes = new NodeGroup();
  const { connection, finish } = await start(nodes);
  const member = new ConsumerClient(connection, GROUP, TOPIC);
  await finish(member.enter());
  const requests = POSITIONS.flatMap((position) => [member.commit({ 0: position }), member.beat()]);
  expect(new Set(await finish(Promise.all(requests), SHARED_MS_MAX))).toEqual(new Set(["NONE"]));
  expect(await finish(fetchOffset(connection, false))).toBe(POSITIONS.length);
});

test("a rejected commit does not hold up the later ones", async () => {
  using nodes = new NodeGroup();
  const { connection, finish } = await start(nodes);
  const member = await finish(new GroupClient(connection, GROUP, TOPIC).start());
  const requests = POSITIONS.flatMap((position) => [
    member.commit({ 0: position }),
    member.commit({ 9: position }),
    member.commit({ 0: 0 }, null, { generationIdOrMemberEpoch: 9 }),
  ]);
  const expected = POSITIONS.flatMap(() => ["NONE", "UNKNOWN_TOPIC_OR_PARTITION", "ILLEGAL_GENERATION"]);
  expect(await finish(Promise.all(requests), SHARED_MS_MAX)).toEqual(expected);
  expect(await finish(fetchOffset(connection, false))).toBe(POSITIONS.length);
});

test("a transaction's commits share a write, and its end waits for them", async () => {
  using nodes = new NodeGroup();
  const { connection, finish } = await start(nodes);
  const producer = new RawProducer(connection, 2);
  expect([await finish(producer.init()), await finish(producer.sendOffset(0))]).toEqual(["NONE", "NONE"]);
  const commits = Promise.all(POSITIONS.map((position) => producer.sendOffset(position)));
  const ending = producer.end("commit");
  expect(new Set(await finish(commits, SHARED_MS_MAX))).toEqual(new Set(["NONE"]));
  expect(await finish(ending)).toBe("NONE");
  await nodes.clock.advance(10 * WRITE_MS);
  expect(await finish(fetchOffset(connection, true))).toBe(POSITIONS.length);
});

test("no response is sent before the commits ahead of it are durable", async () => {
  using nodes = new NodeGroup();
  const { connection, finish } = await start(nodes);
  const member = await finish(new GroupClient(connection, GROUP, TOPIC).start());
  const first = Promise.race([member.commit({ 0: 1 }), member.heartbeat(), member.offsets()]);
  await nodes.clock.advance(WRITE_MS - 1);
  expect(Bun.peek.status(first)).toBe("pending");
  expect(await finish(first)).toBe("NONE");
});
