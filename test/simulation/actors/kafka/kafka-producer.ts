/** An idempotent Kafka producer with up to five batches in flight. It resends them until they are acknowledged, and sometimes after. */
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { ProduceResult } from "../../cluster/kafka-connection.ts";
import { KAFKA_STREAM, KAFKA_TOPIC, type KafkaStage } from "./kafka-stage.ts";

const IN_FLIGHT_MAX = 5;

interface Batch {
  readonly labels: readonly string[];
  readonly records: Uint8Array;
  isAcknowledged: boolean;
}

export class KafkaProducer extends ClientActor {
  #producerId = 0n;
  #sequence = 0;
  /** The last batches, which the stream must recognise. */
  #window: Batch[] = [];

  constructor(
    private readonly shared: KafkaStage,
    name: string,
    thinkMs: number,
  ) {
    super(shared.stage, name, thinkMs);
    this.#restart();
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    if (!shared.isCreated) return;
    if (this.#window.every(({ isAcknowledged }) => isAcknowledged) && prng.chance(0.3)) this.#restart();
    for (let count = prng.between(1, IN_FLIGHT_MAX); count > 0; count--) {
      if (this.#window.length === IN_FLIGHT_MAX && this.#window[0]?.isAcknowledged === true) this.#window.shift();
      if (this.#window.length < IN_FLIGHT_MAX) this.#window.push(this.#nextBatch());
    }
    const flight = this.#window.slice(prng.chance(0.3) ? 0 : this.#window.findIndex(({ isAcknowledged }) => !isAcknowledged));
    const batches = flight.map(({ records }) => ({ topic: KAFKA_TOPIC, records, afterMs: prng.chance(0.5) ? 0 : prng.magnitude(1, 500) }));
    const subject = { name: KAFKA_STREAM, detail: ` from ${flight[0]?.labels[0]}`, isUnrouted: true };
    const response = await shared.client.ask("kafka produce", subject, async (_service, _topics, { built }) => {
      const results = (await built.produce?.(batches)) ?? [];
      // This error is fatal for librdkafka, or makes it start a new epoch, unless it has given up on the request and moved on.
      for (const [at, batch] of flight.entries()) {
        const isOutOfOrder = results[at]?.errorCode === ERROR_CODES.OUT_OF_ORDER_SEQUENCE_NUMBER;
        this.stage.world.check(!isOutOfOrder || !this.#window.includes(batch), () => `the batch from ${batch.labels[0]} is out of order`);
      }
      // Only a node that accepts a batch claims to own the stream.
      if (results.every((result) => result?.errorCode !== undefined)) throw unavailable("no batch was accepted");
      return results;
    });
    if (response.kind === "value") for (const [at, batch] of flight.entries()) this.#note(batch, response.value[at]);
  }

  #note(batch: Batch, result: ProduceResult | undefined): void {
    if (result === undefined || result.errorCode !== undefined) return;
    if (batch.isAcknowledged) this.stage.world.trace.count("kafka retry recognised");
    batch.isAcknowledged = true;
    for (const [at, label] of batch.labels.entries()) this.shared.checker.noteAcknowledged(label, Number(result.baseOffset) + at);
  }

  #restart(): void {
    this.#producerId = BigInt(this.prng.between(0, 2 ** 31)) * 2n ** 31n + BigInt(this.prng.between(0, 2 ** 30));
    // Some have written to a deleted topic of the same name, so they go on from a later sequence.
    this.#sequence = this.prng.chance(0.3) ? this.prng.between(1, 1000) : 0;
    this.shared.checker.noteProducer(String(this.#producerId), this.#sequence);
    this.#window = [];
  }

  #nextBatch(): Batch {
    const { prng } = this;
    const { checker, appendTimeMs } = this.shared;
    const producer = { producerId: this.#producerId, producerEpoch: 0, baseSequence: this.#sequence };
    const labels = Array.from({ length: prng.between(1, 4) }, () => `${producer.producerId}/${this.#sequence++}`);
    const timestampsMs = labels.map((label) => {
      const timeMs = prng.chance(0.2) ? prng.between(-1, 1000) : appendTimeMs + prng.between(-20_000, 20_000);
      checker.noteSent(label, timeMs);
      return timeMs;
    });
    // A batch is wrapped if it is large, or if its codec shrinks it.
    const paddingBytes = prng.chance(0.25) ? Math.ceil(prng.between(4200, 6000) / labels.length) : prng.below(150);
    const blanks = " ".repeat(prng.below(200));
    const records = labels.map((label) =>
      textRecord(`${label} ${prng.bytes(paddingBytes).toBase64()}${blanks}`, prng.chance(0.3) ? "key" : null),
    );
    return {
      labels,
      records: buildBatch(records, { producer, timestampsMs, compression: prng.pick(COMPRESSIONS) }),
      isAcknowledged: false,
    };
  }
}
