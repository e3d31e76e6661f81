/** A sequence of requests about the records of one topic. */

import type { BatchProducer } from "../../../../src/api/kafka/records/produce-batch.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { buildBatch, readFetchedRecords, TIMESTAMP_MS, textRecord } from "../../../api/kafka/support/batches.ts";
import { invalidBatches } from "../../../api/kafka/support/invalid-batches.ts";
import type { Response } from "./peer.ts";
import { type Pair, type Session, TOPIC_RESOURCE } from "./session.ts";

const STEPS = 80;
const PARTITIONS = 2;
const TIME_SPAN_MS = 40;
const HIGHEST_TIMESTAMP = -3;
const NO_LIMIT = 2 ** 24;
const TIMEOUT_MS = 30_000;
/** Kafka never answers null records. */
const INVALID_BATCHES = invalidBatches().filter(({ kafkaError }) => kafkaError !== "no answer");

interface Producer {
  readonly producerId: bigint;
  readonly partition: number;
  epoch: number;
  nextSequence: number;
  /** The batches that were appended. */
  readonly sent: Uint8Array[];
}

export async function playRecords(session: Session): Promise<void> {
  const steps = new RecordSteps(session);
  await session.createTopic(session.prefix, PARTITIONS);
  const choices = [
    ...Array<() => Promise<void>>(3).fill(() => steps.produce()),
    ...Array<() => Promise<void>>(6).fill(() => steps.produceIdempotently()),
    ...Array<() => Promise<void>>(4).fill(() => steps.fetch()),
    ...Array<() => Promise<void>>(4).fill(() => steps.listOffsets()),
    () => steps.produceInvalid(),
    () => steps.produceAroundLimit(),
    () => steps.deleteRecords(),
    () => steps.initProducerId(),
    () => steps.findEndOfEpoch(),
  ];
  for (let step = 0; step < STEPS; step++) await session.random.pick(choices)();
}

class RecordSteps {
  readonly #tails = Array<number>(PARTITIONS).fill(0);
  readonly #trimPoints = Array<number>(PARTITIONS).fill(0);
  readonly #producers: Producer[] = [0, 0, 1].map((partition, i) => ({
    producerId: BigInt(1_000_000 + i),
    partition,
    epoch: 0,
    nextSequence: 0,
    sent: [],
  }));

  constructor(private readonly session: Session) {}

  async produce(): Promise<void> {
    const { session } = this;
    const partitionData = this.#partitions().map((index) => ({ index, records: this.#batch(1 + session.random.below(5)) }));
    const acks = session.mostly(session.random.pick([-1, 1]), 2, -2);
    await session.send("Produce", { acks, timeoutMs: TIMEOUT_MS, topicData: [{ name: this.#topic(), partitionData }] });
    await this.#readTails();
  }

  async produceIdempotently(): Promise<void> {
    const { random } = this.session;
    const producer = random.pick(this.#producers);
    const { producerId, partition, epoch, nextSequence, sent } = producer;
    if (sent.length > 0 && this.session.chance(0.25)) {
      await this.#produceOne(partition, random.pick(sent.slice(-7)), "a retry");
      return;
    }
    const [note, producerEpoch, baseSequence] = this.session.chance(0.7)
      ? (["the next batch", epoch, nextSequence] as const)
      : random.pick([
          ["a gap", epoch, nextSequence + 1 + random.below(3)],
          ["an overlap", epoch, Math.max(0, nextSequence - 1 - random.below(3))],
          ["a new epoch", epoch + 1 + random.below(2), 0],
          ["a new epoch that continues the sequence", epoch + 1, nextSequence],
          ["an old epoch", Math.max(0, epoch - 1), nextSequence],
        ] as const);
    const count = 1 + random.below(3);
    const batch = this.#batch(count, { producerId, producerEpoch, baseSequence });
    const tail = this.#tails[partition];
    const doubt = sent.length === 0 && baseSequence !== 0 ? ", which may have lost a batch" : "";
    const details = `${count} records from sequence ${baseSequence} of epoch ${producerEpoch} of producer ${producerId}`;
    const result = await this.#produceOne(partition, batch, `${note}: ${details}${doubt}`);
    if (result?.errorCode !== 0 || result.baseOffset !== tail) return;
    Object.assign(producer, { epoch: producerEpoch, nextSequence: baseSequence + count });
    sent.push(batch);
  }

  async produceInvalid(): Promise<void> {
    const { name, batch, produceVersion } = this.session.random.pick(INVALID_BATCHES);
    await this.#produceOne(0, batch, name, produceVersion);
  }

  async produceAroundLimit(): Promise<void> {
    const { session } = this;
    const batch = buildBatch([textRecord("x".repeat(20_000))]);
    const value = String(batch.length - session.random.below(2));
    const resource = { resourceType: TOPIC_RESOURCE, resourceName: session.prefix, configs: [{ name: "max.message.bytes", value }] };
    await session.send("IncrementalAlterConfigs", { resources: [resource] });
    await session.awaitMetadata();
    await this.#produceOne(0, batch, `${batch.length} bytes with a limit of ${value}`);
    await session.send("AlterConfigs", { resources: [{ ...resource, configs: [] }] });
    await session.awaitMetadata();
  }

  async fetch(): Promise<void> {
    const { session } = this;
    const limit = () => (session.chance(0.75) ? NO_LIMIT : session.random.pick([0, 1, 100, 300, 1000]));
    const partitions = this.#partitions().map((partition) => ({
      partition,
      fetchOffset: this.#offsetIn(partition),
      partitionMaxBytes: limit(),
    }));
    const version = session.versionOf("Fetch");
    const body = {
      maxWaitMs: session.random.pick([0, 10]),
      minBytes: session.random.pick([0, 1, 100_000]),
      maxBytes: limit(),
      isolationLevel: session.random.below(2),
      ...(version >= 7 && session.mostly({}, { sessionEpoch: 0 }, { sessionId: 12_345, sessionEpoch: 1 })),
      topics: [{ topic: this.#topic(), partitions }],
    };
    const isLimited = [body.maxBytes, ...partitions.map(({ partitionMaxBytes }) => partitionMaxBytes)].some((bytes) => bytes < NO_LIMIT);
    const offsets = new Map(partitions.map(({ partition, fetchOffset }) => [partition, fetchOffset]));
    await session.finish(session.start("Fetch", body, { version }), (responses) => viewFetches(responses, offsets, isLimited));
  }

  async listOffsets(): Promise<void> {
    const { session } = this;
    const version = session.versionOf("ListOffsets");
    const time = () => TIMESTAMP_MS - 2 + session.random.below(TIME_SPAN_MS + 4);
    const usual = [-1, -2, version >= 7 ? HIGHEST_TIMESTAMP : 0, time(), time(), time()];
    const timestamp = session.mostly(session.random.pick(usual), HIGHEST_TIMESTAMP, -4, -9, 2 ** 53);
    const partitions = this.#partitions().map((partitionIndex) => ({ partitionIndex, timestamp }));
    const isolationLevel = version >= 2 ? session.random.below(2) : 0;
    const topics = [{ name: this.#topic(), partitions }];
    const exchange = session.start("ListOffsets", { replicaId: -1, isolationLevel, topics }, { version });
    const { kafka } = await exchange.outcomes;
    const found = timestamp === HIGHEST_TIMESTAMP && typeof kafka !== "string" ? (kafka.topics[0]?.partitions ?? []) : [];
    const isDeleted = found.some(({ partitionIndex, offset }) => offset >= 0 && offset < (this.#trimPoints[partitionIndex] ?? 0));
    await session.finish({ ...exchange, note: isDeleted ? "Kafka has found a deleted record" : "" });
  }

  async deleteRecords(): Promise<void> {
    const partitions = this.#partitions().map((partitionIndex) => ({ partitionIndex, offset: this.#offsetIn(partitionIndex) }));
    const { topics } = await this.session.send("DeleteRecords", { topics: [{ name: this.#topic(), partitions }], timeoutMs: TIMEOUT_MS });
    for (const { partitionIndex, errorCode, lowWatermark } of topics[0]?.partitions ?? []) {
      if (errorCode === 0) this.#trimPoints[partitionIndex] = Number(lowWatermark);
    }
  }

  async initProducerId(): Promise<void> {
    const version = this.session.versionOf("InitProducerId");
    const previous = version >= 3 && this.session.chance(0.5) ? { producerId: 5, producerEpoch: 2 } : {};
    await this.session.send("InitProducerId", { transactionalId: null, transactionTimeoutMs: TIMEOUT_MS, ...previous }, { version });
  }

  async findEndOfEpoch(): Promise<void> {
    const partitions = this.#partitions().map((partition) => ({ partition, leaderEpoch: this.session.mostly(0, -1) }));
    await this.session.send("OffsetForLeaderEpoch", { topics: [{ topic: this.#topic(), partitions }] });
  }

  async #produceOne(index: number, records: Uint8Array | null, note: string, version = this.session.versionOf("Produce")) {
    const topicData = [{ name: this.session.prefix, partitionData: [{ index, records }] }];
    const { responses } = await this.session.send("Produce", { acks: -1, timeoutMs: TIMEOUT_MS, topicData }, { version, note });
    await this.#readTails();
    return responses[0]?.partitionResponses[0];
  }

  /** Also shows that both servers have appended the same number of records. */
  async #readTails(): Promise<void> {
    const partitions = this.#tails.map((_, partitionIndex) => ({ partitionIndex, timestamp: -1 }));
    const body = { replicaId: -1, topics: [{ name: this.session.prefix, partitions }] };
    const { topics } = await this.session.send("ListOffsets", body, { version: 1 });
    for (const { partitionIndex, offset } of topics[0]?.partitions ?? []) this.#tails[partitionIndex] = Number(offset);
  }

  #topic(): string {
    const { prefix } = this.session;
    return this.session.mostly(prefix, prefix, `${prefix}-missing`, `${prefix} invalid`);
  }

  #partitions(): number[] {
    return this.session.mostly(this.session.random.pick([[0], [1], [0, 1], [1, 0]]), [0, PARTITIONS], [-1], []);
  }

  #offsetIn(partition: number): number {
    const tail = this.#tails[partition] ?? 0;
    return this.session.mostly(this.session.random.below(tail + 1), tail, tail + 1, -1, -2);
  }

  #batch(count: number, producer?: BatchProducer): Uint8Array {
    const { random } = this.session;
    const bytes = () => (this.session.chance(0.2) ? null : random.bytes(random.pick([0, 1, 8, 150])));
    const header = () => ({ name: random.pick(["", "a", "é"]), value: bytes() });
    const record = (): NewRecord => ({ key: bytes(), body: bytes(), headers: Array.from({ length: random.below(3) }, header) });
    const records = Array.from({ length: count }, record);
    const timestampsMs = records.map(() => TIMESTAMP_MS + random.below(TIME_SPAN_MS));
    return buildBatch(records, { compression: random.pick(COMPRESSIONS), timestampsMs, ...(producer && { producer }) });
  }
}

/**
 * Replaces batches by the records that a consumer would get. The servers frame and compress differently, so a limit cuts their
 * responses at different records. Then only the records that both have sent are compared, and whether the fetch made progress.
 */
function viewFetches({ ours, kafka }: Pair<Response<"Fetch">>, offsets: ReadonlyMap<number, number>, isLimited: boolean): Pair<unknown> {
  const recordsOf = ({ responses }: Response<"Fetch">, index: number) => {
    const bytes = responses[0]?.partitions.find(({ partitionIndex }) => partitionIndex === index)?.records ?? null;
    return readFetchedRecords(bytes && new Uint8Array(bytes)).filter(({ offset }) => offset >= (offsets.get(index) ?? 0));
  };
  const view = (own: Response<"Fetch">, other: Response<"Fetch">) => ({
    ...own,
    hasRecords: [...offsets.keys()].some((index) => recordsOf(own, index).length > 0),
    responses: own.responses.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.map((partition) => {
        const count = isLimited ? recordsOf(other, partition.partitionIndex).length : undefined;
        return { ...partition, records: recordsOf(own, partition.partitionIndex).slice(0, count) };
      }),
    })),
  });
  return { ours: view(ours, kafka), kafka: view(kafka, ours) };
}
