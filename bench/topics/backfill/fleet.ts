/**
 * The load of the backfill, and its consumer. Each gateway is a producer for one hot device and many ordinary ones.
 *
 * A gateway whose producer is full waits, and does not make up for that time. So the keys keep their shares of the load, however slow a
 * node is.
 */
import { messageOf } from "../../../src/lib/errors.ts";
import type { BenchNode } from "../../lib/local-cluster.ts";
import { KeyOrder } from "../key-order.ts";
import type { Clients, Protocol, Reading } from "./protocol.ts";

const GATEWAY_COUNT = 4;
const ORDINARY_DEVICES_PER_GATEWAY = 500;
const PADDING = "x".repeat(80);
const WRITE_INTERVAL_MS = 20;
/** A longer queue would hide a slow node for many seconds. */
const QUEUE_RECORDS_MAX = 5000;

export class Fleet {
  readonly order = new KeyOrder();
  /** The load that all gateways offer together. It may be changed at any time. */
  recordsPerSec = 0;
  written = 0;
  readonly #leaving = new AbortController();
  readonly #gateways: Promise<void>[];
  readonly #consumer: Promise<void>;
  #isProducing = true;

  private constructor(
    clients: Clients,
    readonly errors: string[],
  ) {
    const noteError = (error: unknown): void => void errors.push(messageOf(error));
    this.#consumer = clients
      .consume(({ key, body }) => this.order.note(key, JSON.parse(body).number), this.#leaving.signal)
      .catch(noteError);
    this.#gateways = Array.from({ length: GATEWAY_COUNT }, (_, gateway) => this.#runGateway(clients, gateway).catch(noteError));
  }

  static async start(protocol: Protocol, node: BenchNode, batchRecordsMax: number): Promise<Fleet> {
    const errors: string[] = [];
    const onError = (error: unknown): void => void errors.push(messageOf(error));
    return new Fleet(await protocol.open(node, { batchRecordsMax, queueRecordsMax: QUEUE_RECORDS_MAX, onError }), errors);
  }

  async stopProducers(): Promise<void> {
    this.#isProducing = false;
    await Promise.all(this.#gateways);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopProducers();
    this.#leaving.abort();
    await this.#consumer;
  }

  async #runGateway(clients: Clients, gateway: number): Promise<void> {
    const producer = clients.startProducer(`gateway-${gateway}`);
    let dueCount = 0;
    let writtenCount = 0;
    for (let dueMs = performance.now(); this.#isProducing; dueMs = Math.max(dueMs + WRITE_INTERVAL_MS, performance.now())) {
      await Bun.sleep(Math.max(0, dueMs - performance.now()));
      dueCount += (this.recordsPerSec * WRITE_INTERVAL_MS) / 1000 / GATEWAY_COUNT;
      const readings: Reading[] = [];
      for (; writtenCount < dueCount; writtenCount++) readings.push(readingOf(gateway, writtenCount));
      this.written += readings.length;
      await producer.write(readings);
    }
    await producer.close();
  }
}

/** Every second reading of a gateway is from its hot device. Its ordinary devices take turns with the others. */
function readingOf(gateway: number, index: number): Reading {
  const turn = Math.floor(index / 2);
  const isHot = index % 2 === 0;
  const key = isHot ? `hot-${gateway}` : `device-${gateway}-${turn % ORDINARY_DEVICES_PER_GATEWAY}`;
  const number = isHot ? turn : Math.floor(turn / ORDINARY_DEVICES_PER_GATEWAY);
  return { key, body: `{"number":${number},"values":"${PADDING}"}` };
}
