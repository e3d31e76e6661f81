/** The clients of an application, for each protocol. */
import { Kafka, logLevel, Partitioners, type Producer } from "kafkajs";
import { DurableStreamsClient, PicoClient } from "../../../../../src/client/index.ts";
import type { SqsKeys } from "../../../../../src/services/auth/sqs-keys.ts";
import { type Json, RawSqsClient } from "../../../../api/sqs/support/raw-client.ts";

export const TOKEN_ID = "application";
export const WAIT_MS = 120_000;

/** URLs, except that `kafka` is `host:port`. */
export type Addresses = Readonly<Record<"pico" | "durableStreams" | "admin" | "kafka" | "sqs", string>>;

export class Clients implements AsyncDisposable {
  readonly pico: PicoClient;
  readonly durableStreams: DurableStreamsClient;
  readonly kafka: Kafka;
  readonly sqs: RawSqsClient;
  readonly #producers: Producer[] = [];

  private constructor(
    readonly addresses: Addresses,
    readonly token: string,
    readonly sqsKeys: SqsKeys,
  ) {
    this.pico = new PicoClient({ url: addresses.pico, token });
    this.durableStreams = new DurableStreamsClient({ url: addresses.durableStreams, token });
    this.sqs = new RawSqsClient(addresses.sqs, sqsKeys);
    this.kafka = new Kafka({
      brokers: [addresses.kafka],
      sasl: { mechanism: "plain", username: TOKEN_ID, password: token },
      logLevel: logLevel.NOTHING,
      connectionTimeout: WAIT_MS,
      authenticationTimeout: WAIT_MS,
      retry: { retries: 10 },
    });
  }

  static async connect(addresses: Addresses, token: string): Promise<Clients> {
    return new Clients(addresses, token, await requestJson("POST", `${addresses.pico}/_sys/sqs-keys`, token));
  }

  /** Completes or aborts the transaction that an earlier producer with this id has left. */
  async producer(transactionalId: string): Promise<Producer> {
    const producer = this.kafka.producer({ transactionalId, idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
    this.#producers.push(producer);
    await producer.connect();
    await (await producer.transaction()).abort();
    return producer;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const producer of this.#producers) await producer.disconnect();
  }
}

/** Throws unless the response is a success. */
export async function requestJson(method: string, url: string, token: string, body?: object): Promise<Json> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const response = await fetch(url, { method, headers, body: body === undefined ? null : JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} failed with ${response.status}: ${text}`);
  return text === "" ? null : JSON.parse(text);
}

export function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}
