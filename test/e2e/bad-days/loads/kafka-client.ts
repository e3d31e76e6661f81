/** Produces and fetches over the Kafka protocol, with a connection for each request in flight. The connections end with the node. */
import { MIB } from "../../../../src/lib/units.ts";
import { buildBatch, readFetchedRecords } from "../../../api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { type Client, REFUSALS_MAX, RETRY_MS } from "../client.ts";
import type { Batch } from "./sending.ts";
import type { Partition } from "./streams.ts";

const VERSION = 12;
const RETRIABLE_ERRORS: Readonly<Record<number, string>> = {
  5: "LEADER_NOT_AVAILABLE",
  6: "NOT_LEADER_OR_FOLLOWER",
  7: "REQUEST_TIMED_OUT",
  19: "NOT_ENOUGH_REPLICAS",
  20: "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
  56: "KAFKA_STORAGE_ERROR",
  89: "THROTTLING_QUOTA_EXCEEDED",
};

export class KafkaClient {
  readonly #idle: RawKafkaClient[] = [];

  constructor(private readonly client: Client) {}

  /** Returns false if it has given up. */
  async produce({ ledger, partition, indexes }: Batch, options: { producerId: number | null; mayGiveUp: boolean }): Promise<boolean> {
    const { producerId, mayGiveUp } = options;
    const records = buildBatch(
      indexes.map((index) => ({ key: null, headers: [], body: Buffer.from(ledger.bodyOf(index)) })),
      producerId === null ? {} : { producer: { producerId: BigInt(producerId), producerEpoch: 0, baseSequence: 0 } },
    );
    const body = { acks: -1, timeoutMs: 30_000, topicData: [{ name: ledger.name, partitionData: [{ index: partition, records }] }] };
    for (let attempt = 0; !mayGiveUp || attempt < REFUSALS_MAX; attempt++) {
      const { responses } = await this.#request((connection) => connection.request("Produce", VERSION, body));
      const errorCode = responses[0]?.partitionResponses[0]?.errorCode;
      if (errorCode === 0) return true;
      await this.#backOff(`a Produce to ${ledger.name}`, errorCode);
    }
    return false;
  }

  /** Fetches a partition from its start to its end, and checks each body. */
  async fetchAll({ ledger, partition }: Partition): Promise<void> {
    let fetchOffset = 0n;
    for (;;) {
      const body = {
        maxBytes: 50 * MIB,
        topics: [{ topic: ledger.name, partitions: [{ partition, fetchOffset, partitionMaxBytes: MIB }] }],
      };
      const { responses } = await this.#request((connection) => connection.request("Fetch", VERSION, body));
      const fetched = responses[0]?.partitions[0];
      if (fetched?.errorCode !== 0) {
        await this.#backOff(`a Fetch of ${ledger.name}`, fetched?.errorCode);
        continue;
      }
      const records = readFetchedRecords(fetched.records);
      for (const record of records) {
        ledger.indexOf(Buffer.from(record.body ?? []).toString());
        fetchOffset = BigInt(record.offset) + 1n;
      }
      if (fetchOffset >= fetched.highWatermark) return;
      if (records.length > 0) this.client.supervisor.noteProgress();
      else await Bun.sleep(RETRY_MS);
    }
  }

  async #backOff(request: string, errorCode: number | undefined): Promise<void> {
    const name = errorCode === undefined ? undefined : RETRIABLE_ERRORS[errorCode];
    if (name === undefined) throw new Error(`${request} got the error ${errorCode}, which is not retriable`);
    this.client.supervisor.noteRefusal(`Kafka's ${name}`);
    await Bun.sleep(RETRY_MS);
  }

  async #request<Result>(send: (connection: RawKafkaClient) => Promise<Result>): Promise<Result> {
    for (;;) {
      this.client.supervisor.throwIfEnded();
      let connection = this.#idle.pop();
      try {
        connection ??= await RawKafkaClient.connect(this.client.node.ports.kafka);
        const result = await send(connection);
        this.#idle.push(connection);
        return result;
      } catch {
        // A crash closes every connection.
        connection?.[Symbol.dispose]();
        await Bun.sleep(RETRY_MS);
      }
    }
  }
}
