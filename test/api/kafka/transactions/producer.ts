/** A transactional producer made of raw requests, so that a test can delay, repeat or leave out any of them. */

import { ERROR_CODES, type KafkaErrorName } from "../../../../src/api/kafka/wire/errors.ts";
import { buildBatch, readFetchedRecords, textRecord } from "../support/batches.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

export const TOPIC = "orders";
export const GROUP = "g";

export function errorNameOf(errorCode: number | undefined): KafkaErrorName {
  return Object.entries(ERROR_CODES).find(([, code]) => code === errorCode)?.[0] as KafkaErrorName;
}

export class RawProducer {
  producerId: number | bigint = -1;
  producerEpoch = -1;
  /** By partition. */
  #sequences = new Map<number, number>();
  /** Of AddPartitionsToTxn and AddOffsetsToTxn. */
  addVersion = 3;
  /** Of EndTxn in version 1 of the protocol. */
  endVersion = 3;

  constructor(
    public coordinator: RawKafkaClient,
    readonly protocol: 1 | 2,
    readonly transactionalId = "t",
  ) {}

  /** The same producer, which does not learn of later epochs. */
  copy(): RawProducer {
    const copy = new RawProducer(this.coordinator, this.protocol, this.transactionalId);
    copy.#adopt(this);
    copy.addVersion = this.addVersion;
    copy.endVersion = this.endVersion;
    copy.#sequences = new Map(this.#sequences);
    return copy;
  }

  get identity() {
    return { transactionalId: this.transactionalId, producerId: this.producerId, producerEpoch: this.producerEpoch };
  }

  #adopt({ producerId, producerEpoch }: { producerId: number | bigint; producerEpoch: number }): void {
    this.producerId = producerId;
    this.producerEpoch = producerEpoch;
    this.#sequences.clear();
  }

  async init(transactionTimeoutMs = 60_000): Promise<KafkaErrorName> {
    const response = await this.coordinator.request("InitProducerId", 5, { ...this.identity, transactionTimeoutMs });
    if (response.errorCode === 0) this.#adopt(response);
    return errorNameOf(response.errorCode);
  }

  async add(partitions: readonly number[], name = TOPIC): Promise<KafkaErrorName[]> {
    const { resultsByTopicV3AndBelow } = await this.coordinator.request("AddPartitionsToTxn", this.addVersion, {
      v3AndBelowTransactionalId: this.transactionalId,
      v3AndBelowProducerId: this.producerId,
      v3AndBelowProducerEpoch: this.producerEpoch,
      v3AndBelowTopics: [{ name, partitions }],
    });
    return resultsByTopicV3AndBelow.flatMap((topic) => topic.resultsByPartition.map((each) => errorNameOf(each.partitionErrorCode)));
  }

  /** Sends only the Produce request. */
  async produce(value: string, index = 0, leader = this.coordinator, name = TOPIC): Promise<KafkaErrorName> {
    const baseSequence = this.#sequences.get(index) ?? 0;
    const producer = { producerId: BigInt(this.producerId), producerEpoch: this.producerEpoch, baseSequence };
    const records = buildBatch([textRecord(value)], { producer, isTransactional: true });
    const body = { transactionalId: this.transactionalId, acks: -1, topicData: [{ name, partitionData: [{ index, records }] }] };
    const { responses } = await leader.request("Produce", this.protocol === 2 ? 12 : 9, body);
    const { errorCode, baseOffset } = responses[0]?.partitionResponses[0] ?? {};
    if (errorCode === 0) this.#sequences.set(index, baseSequence + 1);
    else if (baseOffset !== -1) throw new Error(`an error came with offset ${baseOffset}`);
    return errorNameOf(errorCode);
  }

  async send(value: string, index = 0, leader = this.coordinator, name = TOPIC): Promise<KafkaErrorName> {
    const [added = "NONE"] = this.protocol === 1 ? await this.add([index], name) : [];
    return added === "NONE" ? this.produce(value, index, leader, name) : added;
  }

  async sendOffset(committedOffset: number, member: object = {}, groupCoordinator = this.coordinator): Promise<KafkaErrorName> {
    const body = { ...this.identity, groupId: GROUP };
    const added = this.protocol === 1 ? (await this.coordinator.request("AddOffsetsToTxn", this.addVersion, body)).errorCode : 0;
    if (added !== 0) return errorNameOf(added);
    const topics = [{ name: TOPIC, partitions: [{ partitionIndex: 0, committedOffset }] }];
    const response = await groupCoordinator.request("TxnOffsetCommit", this.protocol === 2 ? 5 : 3, { ...body, ...member, topics });
    return errorNameOf(response.topics[0]?.partitions[0]?.errorCode);
  }

  async end(outcome: "commit" | "abort"): Promise<KafkaErrorName> {
    const body = { ...this.identity, committed: outcome === "commit" };
    const response = await this.coordinator.request("EndTxn", this.protocol === 2 ? 5 : this.endVersion, body);
    if (response.errorCode === 0 && this.protocol === 2) this.#adopt(response);
    return errorNameOf(response.errorCode);
  }
}

/** Reads a partition's committed values, once it has no open transaction. */
export async function readSettled(client: RawKafkaClient, partition = 0, topic = TOPIC): Promise<string[]> {
  const values: string[] = [];
  for (let fetchOffset = 0; ; ) {
    const topics = [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: 1_000_000 }] }];
    const { responses } = await client.request("Fetch", 12, { isolationLevel: 1, maxWaitMs: 10, minBytes: 1, topics });
    const { records = null, errorCode, highWatermark, lastStableOffset } = responses[0]?.partitions[0] ?? {};
    const fetched = readFetchedRecords(records).filter(({ offset }) => offset >= fetchOffset);
    values.push(...fetched.map(({ body }) => Buffer.from(body ?? []).toString()));
    fetchOffset = (fetched.at(-1)?.offset ?? fetchOffset - 1) + 1;
    if (errorCode === 0 && highWatermark === lastStableOffset && fetched.length === 0) return values;
    if (errorCode !== 0) await Bun.sleep(20);
  }
}

/** The group's offset for partition 0, or the error. */
export async function fetchOffset(client: RawKafkaClient, requireStable: boolean): Promise<number | KafkaErrorName> {
  const body = { groupId: GROUP, requireStable, topics: [{ name: TOPIC, partitionIndexes: [0] }] };
  const { topics, errorCode } = await client.request("OffsetFetch", 7, body);
  const partition = topics[0]?.partitions[0];
  return partition?.errorCode === 0 ? Number(partition.committedOffset) : errorNameOf(partition?.errorCode ?? errorCode);
}

export async function settledOffset(client: RawKafkaClient): Promise<number> {
  for (; ; await Bun.sleep(10)) {
    const offset = await fetchOffset(client, true);
    if (typeof offset === "number") return offset;
  }
}
