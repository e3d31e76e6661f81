/** Creates the Kafka stream, appends to it as HTTP does, trims and forks it, and moves it between nodes. */
import { textRecord } from "../../../api/kafka/support/batches.ts";
import { ClientActor } from "../../clients/stage.ts";
import { KAFKA_STREAM, type KafkaStage } from "./kafka-stage.ts";

const SUBJECT = { name: KAFKA_STREAM, detail: "" };
const SETTINGS = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
const FORKS_MAX = 4;

export class KafkaStreamKeeper extends ClientActor {
  #tail = 0;
  #forkCount = 0;

  constructor(
    private readonly shared: KafkaStage,
    thinkMs: number,
    /** Null in a run with one node. */
    private readonly move: (() => Promise<unknown>) | null,
  ) {
    super(shared.stage, "kafka stream keeper", thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    const { client } = shared;
    const name = KAFKA_STREAM;
    if (!shared.isCreated) {
      const request = { ...SETTINGS, name, fork: null };
      shared.isCreated = (await client.ask("kafka create", SUBJECT, (service) => service.create(request))).kind === "value";
    } else if (this.move !== null && prng.chance(0.2)) {
      await this.move();
    } else if (prng.chance(0.05)) {
      const offset = BigInt(prng.between(0, this.#tail >> 1));
      await client.ask("kafka trim", SUBJECT, (service) => service.trim(name, offset));
    } else if (this.#forkCount < FORKS_MAX && prng.chance(0.1)) {
      await this.#fork();
    } else {
      const request = {
        name,
        records: [textRecord("http")],
        close: false,
        producer: null,
        matchTail: null,
        streamSeq: null,
        mimeType: null,
      };
      const response = await client.ask("kafka stream append", SUBJECT, (service) => service.append(request));
      if (response.kind !== "value") return;
      this.#tail = response.value.nextOffset;
      shared.appendTimeMs = response.value.timestampMs ?? 0;
    }
  }

  async #fork(): Promise<void> {
    const { client, forks } = this.shared;
    const name = `${KAFKA_STREAM}-fork-${this.#forkCount++}`;
    const fork = { sourceName: KAFKA_STREAM, offset: this.prng.between(this.#tail >> 1, this.#tail), subOffset: 0 };
    const response = await client.ask("kafka fork", { name, detail: "" }, (service) => service.create({ ...SETTINGS, name, fork }));
    if (response.kind === "value") forks.push(name);
  }
}
