/** Fetches from a local store, whose pages are in pooled memory. The nodes spoil that memory as soon as it is released. */
import { expect, spyOn, test } from "bun:test";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { append, NodeGroup } from "../../../services/ownership/node-group.ts";
import { FaultyStore, failure } from "../../../support/faulty-store.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { buildBatch, decodeOrWrap, readFetchedRecords } from "../support/batches.ts";
import { createTopics, serveFetches } from "./fetch-node.ts";
import { RawConsumer } from "./raw-consumer.ts";

const BATCH_BYTES = 16 * KIB;
const BATCHES = 200;

/** Two streams of random bytes, which are only in the store. */
async function start({ isWrapped = true, recordBytes = 4 * KIB, isLocal = true } = {}) {
  const store = Object.assign(new FaultyStore(), { isLocal });
  const group = new NodeGroup(() => store);
  const first = await group.start(1);
  const partitions = await createTopics(first, 2);
  const random = new SeededRandom(1);
  const written = partitions.map(() => random.bytes(BATCHES * BATCH_BYTES));
  for (const [index, { topic }] of partitions.entries()) {
    const appends = Array.from({ length: BATCHES }, (_, batch) => {
      const records = Array.from({ length: BATCH_BYTES / recordBytes }, (_, at) => {
        const start = batch * BATCH_BYTES + at * recordBytes;
        return { key: null, headers: [], body: written[index].subarray(start, start + recordBytes) };
      });
      return append(first, `/${topic}`, "", { records: isWrapped ? decodeOrWrap(buildBatch(records)).records : records });
    });
    await Promise.all(appends);
  }
  await settled(first.engine.uploadNow());
  const stopping = first.stop();
  await group.until("the node has stopped", () => Bun.peek.status(stopping) !== "pending");
  const node = await group.start(1, { blockCacheBytes: 32 * MIB });
  const { connect } = serveFetches(group, node, { shareBytes: 8 * MIB });
  const { calls: reads } = spyOn(store, "read").mock;

  function openConsumer(index, usesSession = true) {
    const connection = connect();
    const consumer = new RawConsumer(
      connection,
      [index].flat().map((at) => partitions[at]),
      usesSession,
    );
    const bodies = partitions.map(() => []);
    async function poll() {
      const results = await consumer.poll();
      for (const { topic, records } of results) {
        for (const { body } of readFetchedRecords(records)) bodies[Number(topic.slice(1))].push(body);
      }
      return results;
    }
    async function readRest() {
      const offsetCount = ([index].flat().length * BATCHES * BATCH_BYTES) / recordBytes;
      while (consumer.offsetCount < offsetCount) for (const { errorCode } of await poll()) expect(errorCode).toBe(0);
      for (const at of [index].flat()) expect(Buffer.compare(concatBytes(bodies[at]), written[at])).toBe(0);
    }
    return { socket: connection.socket, poll, readRest };
  }

  return {
    group,
    store,
    node,
    openConsumer,
    pooledBytes: () => reads.reduce((sum, [, range, into]) => sum + (into === undefined ? 0 : range.end - range.start), 0),
    readBytes: () => reads.reduce((sum, [, range]) => sum + (range === undefined ? 0 : range.end - range.start), 0),
    [Symbol.dispose]: () => group[Symbol.dispose](),
  };
}

async function untilFull(socket) {
  while (socket.roomBytes !== 0) await quiet();
}

test.each([
  { isWrapped: true, usesSession: true },
  { isWrapped: true, usesSession: false },
  { isWrapped: false, usesSession: true },
])("a consumer gets its records through the pool, and each is read about once: %j", async ({ isWrapped, usesSession }) => {
  using site = await start({ isWrapped });
  await site.openConsumer([0, 1], usesSession).readRest();
  const totalBytes = 2 * BATCHES * BATCH_BYTES;
  expect(site.pooledBytes()).toBeGreaterThan(0.85 * totalBytes);
  expect(site.readBytes()).toBeLessThan(1.25 * totalBytes);
  expect(site.node.engine.buffers.spareBytes).toBeGreaterThan(MIB);
});

test("a store that is not local is read through the block cache", async () => {
  using site = await start({ isLocal: false });
  await site.openConsumer([0, 1]).readRest();
  expect([site.pooledBytes(), site.node.engine.buffers.spareBytes]).toEqual([0, 0]);
});

test("pages that end early, because their records are tiny, do not read the same blocks again and again", async () => {
  using site = await start({ isWrapped: false, recordBytes: 16 });
  await site.openConsumer(0).readRest();
  expect(site.readBytes()).toBeLessThan(2 * BATCHES * BATCH_BYTES);
}, 120_000);

test("a response that waits for its socket keeps its bytes while another stream is read", async () => {
  using site = await start();
  const slow = site.openConsumer(0);
  slow.socket.roomBytes = 100 * KIB;
  const polling = slow.poll();
  await untilFull(slow.socket);
  await site.openConsumer(1).readRest();
  slow.socket.makeRoom(Number.POSITIVE_INFINITY);
  await polling;
  await slow.readRest();
});

test("two consumers that await one prepared page each get its bytes, however late the second one's socket takes them", async () => {
  using site = await start();
  const [quick, slow] = [site.openConsumer(0), site.openConsumer(0)];
  const held = Promise.withResolvers<void>();
  // The page that follows the first responses is the only one that is read after them.
  site.store.onRead = () => (quick.socket.frames.length + slow.socket.frames.length > 0 ? held.promise : undefined);
  await Promise.all([quick.poll(), slow.poll()]);
  slow.socket.roomBytes = 100 * KIB;
  const [quickPoll, slowPoll] = [quick.poll(), slow.poll()];
  await quiet();
  held.resolve();
  await quickPoll;
  await untilFull(slow.socket);
  await site.openConsumer(1).readRest();
  slow.socket.makeRoom(Number.POSITIVE_INFINITY);
  await slowPoll;
  await Promise.all([quick.readRest(), slow.readRest()]);
});

test("a reader does not get the page that another one has read in pooled memory", async () => {
  using site = await start({ isWrapped: false });
  const request = { name: "/t0", from: 0, recordsMax: 0, bytesMax: MIB };
  const loan = site.node.engine.buffers.openLoan();
  const borrowed = await settled(site.node.streams.read({ ...request, loan }));
  const bodiesOf = ({ slices }) => concatBytes(slices.map(({ batch, from, to }) => batch.bodies(from, to)));
  const expected = bodiesOf(borrowed);
  expect(loan.isEmpty).toBe(false);
  const other = await settled(Promise.resolve(site.node.streams.read(request)));
  loan.release();
  expect(Buffer.compare(bodiesOf(other), expected)).toBe(0);
});

test("the memory of a response is not reused after its socket has closed", async () => {
  using site = await start();
  const { socket, poll } = site.openConsumer(0);
  const { calls: writes } = spyOn(socket, "write").mock;
  socket.roomBytes = 100 * KIB;
  const polling = poll();
  await untilFull(socket);
  const [pending] = writes.at(-1);
  const expected = pending.slice();
  socket.events.onClose();
  await site.openConsumer(1).readRest();
  expect(pending.length).toBeGreaterThan(MIB / 2);
  expect(Buffer.compare(pending, expected)).toBe(0);
  socket.state = "terminated";
  await expect(polling).rejects.toThrow();
});

test("a read that has failed, and writes its bytes later, changes no other response", async () => {
  using site = await start();
  const abandoned = [];
  site.store.read.mockImplementation(async (key, range, into) => {
    if (into === undefined || abandoned.length > 0) return FaultyStore.prototype.read.call(site.store, key, range, into);
    abandoned.push(into);
    throw failure();
  });
  const consumer = site.openConsumer(0);
  expect(await consumer.poll()).toMatchObject([{ errorCode: ERROR_CODES.KAFKA_STORAGE_ERROR }]);
  consumer.socket.roomBytes = 100 * KIB;
  const polling = consumer.poll();
  await untilFull(consumer.socket);
  expect(abandoned[0].fill(7).length).toBeGreaterThan(MIB / 2);
  consumer.socket.makeRoom(Number.POSITIVE_INFINITY);
  await polling;
  await consumer.readRest();
});

test.each([
  ["has a wrong bit", (bytes) => bytes.fill(bytes[200 * KIB] ^ 1, 200 * KIB, 200 * KIB + 1)],
  ["is too short", (bytes) => bytes.subarray(0, -1)],
])("a fetch fails if the object %s", async (_, spoil) => {
  using site = await start();
  site.store.read.mockImplementation(async (key, range, into) => {
    const bytes = await FaultyStore.prototype.read.call(site.store, key, range, into);
    return into === undefined ? bytes : spoil(bytes);
  });
  const [{ errorCode, records }] = await site.openConsumer(0).poll();
  expect([errorCode, records.length]).toEqual([ERROR_CODES.UNKNOWN_SERVER_ERROR, 0]);
});

test("an idle node frees the spare memory", async () => {
  using site = await start();
  await site.openConsumer(0).readRest();
  const { buffers } = site.node.engine;
  expect(buffers.spareBytes).toBeGreaterThan(0);
  await site.group.until("the pool is empty", () => buffers.spareBytes === 0, 30_000);
});
