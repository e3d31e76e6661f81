/** What the connection assumes about real sockets. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { connect } from "node:net";
import type { Handlers } from "../../../../src/api/kafka/handler.ts";
import { bindSystemPort } from "../../../../src/api/kafka/server/socket.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { RawKafkaClient } from "../support/raw-client.ts";
import { createListener, frameOf } from "./fake-listener.ts";

async function start(handlers: Handlers) {
  const { listener, stats, bodies } = createListener(handlers, bindSystemPort);
  const socket = connect({ host: "127.0.0.1", port: listener.listen("127.0.0.1", 0) }).on("error", () => {});
  await once(socket, "connect");
  return { socket, stats, bodies, [Symbol.asyncDispose]: () => listener.stop(0).then(() => void socket.destroy()) };
}

const produce = (bytes: number) =>
  frameOf("Produce", 9, 1, { topicData: [{ name: "t", partitionData: [{ records: new Uint8Array(bytes) }] }] });

test("requests that a client sent before closing all run, even if reading was paused", async () => {
  const gate = Promise.withResolvers<null>();
  let count = 0;
  await using server = await start({
    Produce() {
      count += 1;
      return gate.promise;
    },
  });
  for (let sent = 0; sent < 24; sent++) server.socket.write(produce(MIB / 16));
  server.socket.end();
  await eventually(() => server.stats.receivedBytes > MIB);
  await Bun.sleep(50);
  gate.resolve(null);
  await eventually(() => server.stats.connectionCount === 0);
  expect([count, server.bodies.bytesInFlight]).toEqual([24, 0]);
}, 180_000);

test("a client that does not read holds back its own requests, and later gets every response", async () => {
  const records = new Uint8Array(MIB).fill(7);
  let count = 0;
  await using server = await start({
    Fetch() {
      count += 1;
      return { responses: [{ topic: "t", partitions: [{ partitionIndex: 0, highWatermark: 0, records }] }] };
    },
  });
  const client = new RawKafkaClient(server.socket);
  server.socket.pause();
  const responses = Array.from({ length: 48 }, () => client.request("Fetch", 12, {}));
  await eventually(() => count > 0);
  await Bun.sleep(50);
  expect(count).toBeLessThan(48);
  server.socket.resume();
  for (const response of responses) expect((await response).responses[0]?.partitions[0]?.records?.length).toBe(MIB);
}, 180_000);

test("a reset releases a connection whose reading is paused", async () => {
  await using server = await start({ Fetch: (_, { signal }) => once(signal, "abort").then(() => ({ responses: [] })) });
  server.socket.write(frameOf("Fetch", 12, 1, {}));
  server.socket.write(produce(3 * MIB));
  await eventually(() => server.stats.receivedBytes >= MIB);
  server.socket.resetAndDestroy();
  await eventually(() => server.stats.connectionCount === 0);
  expect(server.bodies.bytesInFlight).toBe(0);
}, 180_000);
