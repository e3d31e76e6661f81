/** A consumer made of raw Fetch requests, with the default limits of Java's. It follows offsets without decoding any record. */
import { endOffsetOf } from "../../../../src/api/kafka/records/fetch-batch.ts";
import type { RequestBody } from "../../../../src/api/kafka/wire/frames.ts";
import type { Sparse } from "../../../../src/api/kafka/wire/schema.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { splitBatches } from "../support/batches.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export class RawConsumer {
  sessionId = 0;
  receivedBytes = 0;
  /** The offsets that it has moved past, in all partitions. */
  offsetCount = 0;
  #epoch = 0;
  readonly #positions = new Map<string, TopicPartition & { readonly fetchOffset: number; readonly partitionMaxBytes: number }>();
  readonly #moved = new Set<string>();

  constructor(
    private readonly client: Pick<RawKafkaClient, "request">,
    partitions: readonly TopicPartition[],
    private readonly usesSession = true,
  ) {
    for (const partition of partitions) this.seek(partition, 0);
  }

  seek({ topic, partition }: TopicPartition, fetchOffset: number): void {
    this.#positions.set(`${topic}/${partition}`, { topic, partition, fetchOffset, partitionMaxBytes: MIB });
    this.#moved.add(`${topic}/${partition}`);
  }

  /** Returns the partitions of the response. Throws if the whole request fails. */
  async poll(changes: Sparse<RequestBody<"Fetch">> = {}) {
    const named = this.sessionId === 0 ? this.#positions.values() : [...this.#moved].flatMap((key) => this.#positions.get(key) ?? []);
    const byTopic = Map.groupBy(named, ({ topic }) => topic);
    const topics = Array.from(byTopic, ([topic, partitions]) => ({ topic, partitions }));
    const session = { sessionId: this.sessionId, sessionEpoch: this.usesSession ? this.#epoch : -1 };
    const response = await this.client.request("Fetch", 12, { ...session, topics, minBytes: 1, maxBytes: 50 * MIB, ...changes });
    if (response.errorCode !== 0) throw new Error(`the fetch failed with error ${response.errorCode}`);
    this.sessionId = response.sessionId;
    this.#epoch = this.sessionId === 0 ? 0 : this.#epoch + 1;
    this.#moved.clear();
    const results = response.responses.flatMap(({ topic, partitions }) => partitions.map((each) => ({ topic, ...each })));
    for (const { topic, partitionIndex: partition, records } of results) {
      const last = records?.length ? splitBatches(records).at(-1) : undefined;
      if (last === undefined) continue;
      this.receivedBytes += records?.length ?? 0;
      this.offsetCount += endOffsetOf(last) - (this.#positions.get(`${topic}/${partition}`)?.fetchOffset ?? 0);
      this.seek({ topic, partition }, endOffsetOf(last));
    }
    return results;
  }
}
