/** A plain stream with more producers than every stream has slots for. The ids are long, so that few are needed. */
import { expect, spyOn, test } from "bun:test";
import {
  KAFKA_PRODUCERS_KEPT,
  PRODUCER_ID_BYTES_MAX,
  PRODUCER_IDLE_MS,
  PRODUCER_RETRY_MS,
  PRODUCER_SLOT_BYTES,
  PRODUCER_SLOTS_MAX,
  PRODUCER_SLOTS_MIN,
} from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { PRODUCER_MEMORY_BYTES, TailFold } from "../../../../src/engine/records/tail-fold.ts";
import { emptyTailState } from "../../../../src/engine/records/tail-state-format.ts";
import { tooManyProducers } from "../../../../src/services/streams/sessions/full-stream.ts";
import { admitProducer } from "../../../../src/services/streams/sessions/producer-admission.ts";
import { ProducerMemory } from "../../../../src/services/streams/sessions/producer-memory.ts";
import { settled } from "../../../support/manual-clock.ts";
import { noted } from "../../../support/noted-log.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { record } from "../../../support/test-node.ts";
import { create, entryOf, NodeGroup } from "../../ownership/node-group.ts";

const HOUR_MS = 3_600_000;
const SLOTS_PER_ID = PRODUCER_ID_BYTES_MAX / PRODUCER_SLOT_BYTES;
const FITTING = PRODUCER_SLOTS_MIN / SLOTS_PER_ID;

const longId = (id) => `${id}`.padEnd(PRODUCER_ID_BYTES_MAX, "x");
const stamp = (id, seq = 0) => ({ producer: { producerId: longId(id), producerEpoch: 0n, seq: BigInt(seq) } });
const kafka = (id) => ({
  kafka: { stamp: { producerId: BigInt(id), producerEpoch: 0, baseSequence: 0, recordCount: 1 }, ifUnknown: "accept" },
});
const limitedTo = (producersBytesMax) => ({ budgets: { ...AMPLE_BUDGETS, producersBytesMax } });

async function send(node, changes) {
  const request = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
  return (await node.streams.append({ ...request, records: [record("x")], ...changes })).kind;
}

/** Returns the distinct results. */
async function sendAll(node, count, changesOf) {
  return [...new Set(await settled(Promise.all(Array.from({ length: count }, (_, id) => send(node, changesOf(id))))))];
}

async function crash(nodes, node, nodeId, settings = {}) {
  node.abandon();
  const next = await nodes.start(nodeId, settings);
  await nodes.until("the recovery", () => [...next.metadata.view.unendedRegistrations()].length === 1);
  return next;
}

/** A session whose producers were all last used at time 0. */
function sessionWith(count) {
  const state = { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 };
  const producers = new Map(Array.from({ length: count }, (_, id) => [longId(id), state]));
  return { entry: {}, tail: new TailFold({ ...emptyTailState(), producers }) };
}

test("while the node has room, no idle producer makes way for a new one, even in a replay on a node without room", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/a");
  await sendAll(node, FITTING, stamp);
  spyOn(node.metadata, "databaseNowMs").mockReturnValue(node.metadata.databaseNowMs() + HOUR_MS);
  expect(await sendAll(node, 50, (id) => stamp(`new ${id}`))).toEqual(["appended"]);
  const next = await crash(nodes, node, 2, limitedTo(0));
  expect(await sendAll(next, FITTING, stamp)).toEqual(["duplicate"]);
  expect(await sendAll(next, 50, (id) => stamp(`new ${id}`))).toEqual(["duplicate"]);
});

test("beyond the node's budget, a new producer is refused with the remedy, and known ones continue", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1, limitedTo((FITTING + 10) * SLOTS_PER_ID * PRODUCER_MEMORY_BYTES - 1));
  await create(node, "/a");
  expect(await sendAll(node, FITTING + 10, stamp)).toEqual(["appended"]);
  const refusal = { code: "capacity_exceeded", message: expect.stringContaining("give the node more memory") };
  await expect(settled(send(node, stamp("late")))).rejects.toMatchObject(refusal);
  expect(await settled(send(node, stamp(FITTING + 9, 1)))).toBe("appended");
});

test.each([
  ["a restart", 1],
  ["a takeover", 2],
])("a producer that was told that it is forgotten can start again after %s", async (_, nodeId) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/a");
  await sendAll(node, FITTING + 1, stamp);
  const update = spyOn(ProducerMemory.prototype, "update");
  await settled(send(node, stamp("new")));
  const [[session]] = update.mock.calls;
  update.mockRestore();
  // The stream forgets the producer within the same upload as it has learned of it.
  session.tail.forgetProducers(Number.POSITIVE_INFINITY, (id) => id === longId(0));
  await expect(settled(send(node, stamp(0, 1)))).rejects.toMatchObject({ details: { mayBeForgotten: true } });
  const next = await crash(nodes, node, nodeId);
  expect(await settled(send(next, stamp(0, 0)))).toBe("appended");
  expect(next.streams.inspect(entryOf(next, "/a").streamId).producers.size).toBe(FITTING + 2);
});

test("additional slots are freed after two days for a one-off id, and after a week for any other", () => {
  const session = sessionWith(FITTING + 20);
  const { tail } = session;
  for (let id = 10; id < FITTING + 20; id++) {
    const position = { changeNumber: tail.changeNumber + 1, baseOffset: 0, nextOffset: 0, timestampMs: 0 };
    tail.apply({ ...position, ...stamp(id, 1), streamSeq: null, closes: false });
  }
  let monotonicMs = 0;
  const memory = new ProducerMemory({ monotonicMs: () => monotonicMs }, silentLog, AMPLE_BUDGETS.producersBytesMax);
  memory.update(session);
  const counts = [48 * HOUR_MS, 48 * HOUR_MS + 1, PRODUCER_IDLE_MS, PRODUCER_IDLE_MS + 1].map((nowMs) => {
    monotonicMs += PRODUCER_RETRY_MS;
    memory.forgetIdleProducers(nowMs);
    return tail.producers.size - FITTING;
  });
  expect(counts).toEqual([20, 10, 10, 0]);
});

test("a stream gets no additional slots beyond its limit", () => {
  const producers = new ProducerMemory({ monotonicMs: () => 0 }, silentLog, Number.POSITIVE_INFINITY);
  const addsSlots = (session) => admitProducer({ metadata: { view: {} }, producers }, session, stamp("new")).producer.addsSlots;
  const full = sessionWith(PRODUCER_SLOTS_MAX / SLOTS_PER_ID);
  expect([addsSlots(sessionWith(FITTING)), addsSlots(full)]).toEqual([true, undefined]);
  expect(tooManyProducers(full).message).toContain("more segments or partitions");
});

test("no Kafka producer that may still retry makes way for a new one, which waits if the node has no room", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/a");
  await sendAll(node, KAFKA_PRODUCERS_KEPT + 10, kafka);
  const next = await crash(nodes, node, 1, limitedTo(0));
  expect(await sendAll(next, 10, kafka)).toEqual(["duplicate"]);
  const refusal = { code: "unavailable", message: expect.stringContaining("give the node more memory") };
  await expect(settled(send(next, kafka(1e6)))).rejects.toMatchObject(refusal);
  spyOn(next.metadata, "databaseNowMs").mockReturnValue(next.metadata.databaseNowMs() + PRODUCER_RETRY_MS);
  expect(await settled(send(next, kafka(1e6)))).toBe("appended");
});

test("a stream at its limit forgets only its oldest one-off ids early, and says so", () => {
  const count = PRODUCER_SLOTS_MAX / SLOTS_PER_ID;
  const stateOf = (id) => ({ producerEpoch: 0n, lastSeq: 0n, lastUsedMs: count - id });
  const producers = new Map(Array.from({ length: count }, (_, id) => [longId(id), stateOf(id)]));
  const tail = new TailFold({ ...emptyTailState(), producers });
  const { log, lines } = noted();
  let monotonicMs = 0;
  const memory = new ProducerMemory({ monotonicMs: () => monotonicMs }, log, Number.POSITIVE_INFINITY);
  memory.update({ entry: { name: "/a" }, tail });
  for (const nowMs of [HOUR_MS, 2 * HOUR_MS, 3 * HOUR_MS]) {
    monotonicMs += PRODUCER_RETRY_MS;
    memory.forgetIdleProducers(nowMs);
  }
  expect(memory.stats).toMatchObject({ count: count - FITTING, forgottenCount: FITTING });
  expect([...tail.producers.keys()].at(-1)).toBe(longId(count - FITTING - 1));
  expect(lines).toMatchObject([{ text: expect.stringContaining("warn: forgot idle"), fields: { stream: "/a", count: FITTING } }]);
});

test("a new producer replaces an idle one however many earlier ones are busy, and a replay chooses the same", () => {
  const busyCount = 2 * PRODUCER_SLOTS_MIN;
  const state = { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 };
  const producers = new Map(Array.from({ length: busyCount + 2 }, (_, id) => [`${id}`, state]));
  const append = (tail, id) => {
    const position = { changeNumber: tail.changeNumber + 1, baseOffset: 0, nextOffset: 0, timestampMs: HOUR_MS };
    tail.apply({ ...position, producer: { producerId: `${id}`, producerEpoch: 0n, seq: 1n }, streamSeq: null, closes: false });
  };
  const owner = new TailFold({ ...emptyTailState(), producers });
  for (let id = 0; id < busyCount; id++) append(owner, id);
  for (const tail of [owner, new TailFold(owner.state())]) {
    expect(tail.hasProducerCapacity("new", HOUR_MS)).toBe(true);
    append(tail, "new");
    expect([...producers.keys()].filter((id) => !tail.producers.has(id))).toEqual([`${busyCount}`]);
  }
});
