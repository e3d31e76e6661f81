/** One transactional producer of either protocol version, whose requests are sometimes out of place or have another epoch. */
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import { eventually } from "../../../support/eventually.ts";
import { PRODUCER_ID } from "./peer.ts";
import type { Session } from "./session.ts";

const STEPS = 30;
const TIMEOUT_MS = 600_000;
const SIDES = ["ours", "kafka"] as const;
/** Each server gets its own value in place of these. */
const producerId = PRODUCER_ID as unknown as bigint;
const BATCH = "a batch";

export async function playTransactions(session: Session): Promise<void> {
  await session.createTopic(session.prefix, 2);
  const producer = new Producer(session, session.chance(0.5));
  await producer.init();
  const steps = [
    ...[producer.produce, producer.produce, producer.produce, producer.commitOffset, producer.end, producer.end],
    ...[producer.init, producer.fetchOffset, producer.describe, producer.list, producer.describeProducers],
  ];
  for (let step = 0; step < STEPS; step++) await session.random.pick(steps).call(producer);
  await producer.forceAbort();
}

class Producer {
  readonly #name: string;
  readonly #ids = { ours: -1n, kafka: -1n };
  #epoch = -1;
  #sequences = [0, 0];

  constructor(
    private readonly session: Session,
    private readonly isSecondVersion: boolean,
  ) {
    this.#name = session.prefix;
  }

  /** Sometimes has an epoch that was never given out, or one that has ended. */
  #identity() {
    const producerEpoch = this.session.mostly(this.#epoch, this.#epoch + 5, this.#epoch < 3 ? this.#epoch : 0);
    return { transactionalId: this.#name, producerId, producerEpoch };
  }

  /** `second` is the version of the API that belongs to the second version of the protocol. */
  #version(second: number, lowest = 0): number {
    return this.isSecondVersion ? second : lowest + this.session.random.below(second - lowest);
  }

  #adopt(epoch: number): void {
    if (epoch !== this.#epoch) this.#sequences = [0, 0];
    this.#epoch = epoch;
  }

  async init(): Promise<void> {
    const { session } = this;
    const version = session.versionOf("InitProducerId");
    const isNew = this.#epoch < 0 || version < 3 || session.chance(0.5);
    const transactionTimeoutMs = this.#epoch < 0 ? TIMEOUT_MS : session.mostly(TIMEOUT_MS, 0, 2 ** 30);
    const body = { ...(isNew ? { transactionalId: this.#name } : this.#identity()), transactionTimeoutMs };
    const exchange = session.start("InitProducerId", body, { version });
    const outcomes = await exchange.outcomes;
    const { errorCode, producerEpoch } = await session.finish(exchange);
    if (errorCode !== 0) return;
    for (const side of SIDES) {
      const outcome = outcomes[side];
      if (typeof outcome !== "string") this.#ids[side] = BigInt(outcome.producerId);
      session.peers[side].name(this.#ids[side], PRODUCER_ID);
    }
    this.#adopt(producerEpoch);
  }

  async produce(): Promise<void> {
    const { session } = this;
    const index = session.random.below(2);
    if (!this.isSecondVersion && session.chance(0.85)) {
      await session.send("AddPartitionsToTxn", {
        v3AndBelowTransactionalId: this.#name,
        v3AndBelowProducerId: producerId,
        v3AndBelowProducerEpoch: this.#identity().producerEpoch,
        v3AndBelowTopics: [{ name: this.#name, partitions: session.mostly([index], [0, 1], [index, 7]) }],
      });
    }
    const baseSequence = this.#sequences[index] ?? 0;
    for (const side of SIDES) {
      const producer = { producerId: this.#ids[side], producerEpoch: this.#epoch, baseSequence };
      session.peers[side].name(buildBatch([textRecord("a")], { producer, isTransactional: true }), BATCH);
    }
    const topicData = [{ name: this.#name, partitionData: [{ index, records: BATCH as unknown as Uint8Array }] }];
    const body = { transactionalId: this.#name, acks: -1, timeoutMs: TIMEOUT_MS, topicData };
    const { responses } = await session.send("Produce", body, { version: this.#version(12, 3), note: "transactional" });
    if (responses[0]?.partitionResponses[0]?.errorCode === 0) this.#sequences[index] = baseSequence + 1;
  }

  async commitOffset(): Promise<void> {
    const { session } = this;
    if (!this.isSecondVersion && session.chance(0.85)) await session.send("AddOffsetsToTxn", { ...this.#identity(), groupId: this.#name });
    const partitions = [{ partitionIndex: session.random.below(2), committedOffset: session.random.below(100), committedMetadata: "m" }];
    const body = { ...this.#identity(), groupId: this.#name, topics: [{ name: this.#name, partitions }] };
    await session.send("TxnOffsetCommit", body, { version: this.#version(5) });
  }

  async end(): Promise<void> {
    const { session } = this;
    const response = await session.send("EndTxn", { ...this.#identity(), committed: session.chance(0.6) }, { version: this.#version(5) });
    if (response.errorCode === 0 && this.isSecondVersion) this.#adopt(response.producerEpoch);
    for (const side of SIDES) {
      await eventually("the markers are written", async () => {
        const described = await session.peers[side].request("DescribeTransactions", 0, { transactionalIds: [this.#name] });
        return typeof described !== "string" && described.transactionStates[0]?.transactionState.startsWith("Prepare") === false;
      });
    }
  }

  async fetchOffset(): Promise<void> {
    const topics = [{ name: this.#name, partitionIndexes: [0, 1] }];
    await this.session.send("OffsetFetch", { groupId: this.#name, topics, requireStable: this.session.chance(0.7) }, { version: 7 });
  }

  async describe(): Promise<void> {
    await this.session.send("DescribeTransactions", { transactionalIds: [this.#name, `${this.#name}-unknown`] });
  }

  async list(): Promise<void> {
    const stateFilters = this.session.random.pick([[], ["Ongoing"], ["Empty", "CompleteCommit", "Unheard"]]);
    await this.session.send("ListTransactions", { stateFilters, producerIdFilters: [producerId] });
  }

  async describeProducers(): Promise<void> {
    await this.session.send("DescribeProducers", { topics: [{ name: this.#name, partitionIndexes: [0, 1, 7] }] });
  }

  /** It comes last, because Kafka aborts only in the named partition. */
  async forceAbort(): Promise<void> {
    const topics = [{ name: this.#name, partitionIndexes: [0, 7] }];
    await this.session.send("WriteTxnMarkers", { markers: [{ producerId, producerEpoch: this.#epoch, transactionResult: false, topics }] });
  }
}
