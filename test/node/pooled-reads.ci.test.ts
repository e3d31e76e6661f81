/** Reads from local files through real sockets, which must have copied pooled memory before the node releases and spoils it. */

import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import tls from "node:tls";
import { Loan } from "../../src/lib/buffer-pool.ts";
import { concatBytes } from "../../src/lib/bytes.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { decodePicoBinaryPage, encodePicoBinaryAppend } from "../../src/wire/pico-binary-batch.ts";
import { produce } from "../api/kafka/data/requests.ts";
import { RawConsumer } from "../api/kafka/fetch/raw-consumer.ts";
import { readFetchedRecords } from "../api/kafka/support/batches.ts";
import { startKafkaNode } from "../api/kafka/support/nodes.ts";
import { RawKafkaClient } from "../api/kafka/support/raw-client.ts";
import { settingsIn } from "../services/auth/secure-cluster.ts";
import { TestAuthority } from "../support/certificates.ts";
import { SeededRandom } from "../support/seeded-random.ts";

const RECORD_BYTES = 4 * KIB;
const APPEND_BYTES = MIB;
const KAFKA_BATCH_BYTES = 64 * KIB;
/** A response of this size does not fit into the buffers of a socket. */
const STREAM_BYTES = 4 * MIB;
const NAMES = ["a", "b", "c", "d"];

const random = new SeededRandom(1);
const written = Object.fromEntries(NAMES.map((name) => [name, random.bytes(STREAM_BYTES)]));
const directory = mkdtempSync(join(tmpdir(), "pico-pooled-"));
const settings = { ...settingsIn(directory), auth: { isRequired: false, bootstrapToken: null } };

function recordsOf(name, start, bytes) {
  return Array.from({ length: bytes / RECORD_BYTES }, (_, at) => {
    const from = start + at * RECORD_BYTES;
    return { key: null, headers: [], body: written[name].subarray(from, from + RECORD_BYTES) };
  });
}

function post(url, records) {
  return fetch(url, { method: "POST", headers: { "content-type": "application/vnd.picomq.batch" }, body: encodePicoBinaryAppend(records) });
}

beforeAll(async () => {
  await using node = await startKafkaNode(settings);
  for (const name of NAMES) {
    await fetch(`${node.http.pico}/${name}`, { method: "PUT" });
    for (let start = 0; start < STREAM_BYTES; start += APPEND_BYTES) {
      const response = await post(`${node.http.pico}/${name}`, recordsOf(name, start, APPEND_BYTES));
      expect(response.status).toBe(200);
    }
  }
  using client = await node.connect();
  await client.request("CreateTopics", 7, { topics: [{ name: "topic", numPartitions: 2, replicationFactor: 1 }], timeoutMs: 60_000 });
  // One partition has wrapped batches, and the other native ones.
  const batches = Array.from({ length: STREAM_BYTES / KAFKA_BATCH_BYTES }, (_, at) =>
    recordsOf("a", at * KAFKA_BATCH_BYTES, KAFKA_BATCH_BYTES),
  );
  for (const offset of await Promise.all(batches.map((records) => produce(client, "topic", records)))) expect(offset).toBeNumber();
  expect((await post(`${node.http.pico}/topic?partition=1`, recordsOf("b", 0, STREAM_BYTES))).status).toBe(200);
}, 180_000);
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const BODY_DECODERS = {
  raw: (bytes) => [bytes],
  binary: (bytes) => decodePicoBinaryPage(bytes).map(({ body }) => body),
  json: (bytes) => JSON.parse(Buffer.from(bytes).toString()).map(({ body_b64 }) => Uint8Array.fromBase64(body_b64)),
};

describe.each([false, true])("with TLS: %p", (hasTls) => {
  let authority: TestAuthority;
  let node: Awaited<ReturnType<typeof startKafkaNode>>;

  beforeAll(async () => {
    authority = new TestAuthority();
    const { certPath, keyPath } = authority.issue();
    const certificate = { cert: { origin: "--tls-cert", path: certPath }, key: { origin: "--tls-key", path: keyPath } };
    node = await startKafkaNode({ ...settings, ...(hasTls && { tls: { certificate, ca: null } }) });
  }, 180_000);
  afterAll(async () => {
    await node[Symbol.asyncDispose]();
    authority[Symbol.dispose]();
  });

  async function connect() {
    const address = { host: "127.0.0.1", port: node.port };
    const socket = hasTls ? tls.connect({ ...address, ca: authority.root }) : net.connect(address);
    await once(socket, hasTls ? "secureConnect" : "connect");
    return socket;
  }

  async function consumeAll(socket, names) {
    using client = new RawKafkaClient(socket);
    const partitions = names.map((topic) => ({ topic, partition: 0 }));
    const consumer = new RawConsumer(client, partitions);
    const bodies = Object.fromEntries(names.map((name) => [name, []]));
    while (consumer.offsetCount < (names.length * STREAM_BYTES) / RECORD_BYTES) {
      for (const { topic, errorCode, records } of await consumer.poll()) {
        expect(errorCode).toBe(0);
        bodies[topic].push(...readFetchedRecords(records).map(({ body }) => body));
      }
    }
    for (const name of names) expect(Buffer.compare(concatBytes(bodies[name]), written[name])).toBe(0);
  }

  test("a Kafka consumer that does not read for a while gets its own bytes", async () => {
    using fills = spyOn(Loan.prototype, "fill");
    const socket = await connect();
    const slow = consumeAll(socket, NAMES);
    socket.pause();
    await consumeAll(await connect(), NAMES.toReversed());
    socket.resume();
    await slow;
    expect(fills.mock.calls.length).toBeGreaterThan(4 * NAMES.length);
  }, 180_000);

  test.each(Object.keys(BODY_DECODERS))(
    "concurrent readers of %s pages get their own bytes",
    async (format) => {
      using fills = spyOn(Loan.prototype, "fill");
      const read = async (name) => {
        const bodies = [];
        for (let seq = 0; seq < STREAM_BYTES / RECORD_BYTES; ) {
          // The first page is one small record of a large block.
          const query = `format=${format}&seq=${seq}&bytes=${2 * MIB}${seq === 0 ? "&count=1" : ""}`;
          const response = await fetch(`${node.http.pico}/${name}?${query}`, { tls: { ca: authority.root } });
          bodies.push(...BODY_DECODERS[format](await response.bytes()));
          seq = Number(response.headers.get("Pico-Next-Seq"));
        }
        expect(Buffer.compare(concatBytes(bodies), written[name])).toBe(0);
      };
      await Promise.all([...NAMES, ...NAMES].map(read));
      expect(fills.mock.calls.length).toBeGreaterThan(NAMES.length);
    },
    180_000,
  );

  test("a page of decoded records, which is encoded while it is sent, keeps its bytes", async () => {
    const response = await fetch(`${node.http.pico}/c?decode=true&seq=0&bytes=${2 * MIB}`, { tls: { ca: authority.root } });
    const bytes = concatBytes(BODY_DECODERS.json(await response.bytes()));
    expect(bytes.length).toBeGreaterThan(MIB);
    expect(Buffer.compare(bytes, written.c.subarray(0, bytes.length))).toBe(0);
  }, 180_000);

  test("a reader of a whole topic gets the bytes of each partition", async () => {
    using fills = spyOn(Loan.prototype, "fill");
    const bodies = [[], []];
    for (let position = "", isUpToDate = false; !isUpToDate; ) {
      const response = await fetch(`${node.http.pico}/topic?bytes=${MIB}&position=${position}`, { tls: { ca: authority.root } });
      for (const { segment, body_b64 } of await response.json()) bodies[segment].push(Uint8Array.fromBase64(body_b64));
      position = response.headers.get("Pico-Position");
      isUpToDate = response.headers.has("Pico-Up-To-Date");
    }
    expect([Buffer.compare(concatBytes(bodies[0]), written.a), Buffer.compare(concatBytes(bodies[1]), written.b)]).toEqual([0, 0]);
    expect(fills.mock.calls.length).toBeGreaterThan(4);
  }, 180_000);
});
