/** Creates the streams that transactions write to. Reads them in every way, appends to them as HTTP does, and trims, forks and moves them. */
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { textRecord } from "../../../api/kafka/support/batches.ts";
import { ClientActor } from "../../clients/stage.ts";
import { seenIn, type TransactionStage } from "./transaction-stage.ts";

const SETTINGS = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
const APPEND = { close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
const FORKS_MAX = 2;

export class TransactionStreamKeeper extends ClientActor {
  readonly #name: string;
  /** Where its live reader is. */
  #position = 0;
  #forkCount = 0;

  constructor(
    private readonly shared: TransactionStage,
    private readonly topic: string,
    thinkMs: number,
    /** Moves the stream or a coordinator. Null in a run with one node. */
    private readonly move: ((name: string) => Promise<unknown>) | null,
  ) {
    super(shared.stage, `keeper of ${topic}`, thinkMs);
    this.#name = `/${topic}`;
  }

  protected async act(): Promise<void> {
    const { prng, topic } = this;
    const { client, topics } = this.shared;
    const name = this.#name;
    const subject = { name, detail: "" };
    if (!topics.includes(topic)) {
      const response = await client.ask("kafka create", subject, (service) => service.create({ ...SETTINGS, name, fork: null }));
      if (response.kind === "value") topics.push(topic);
    } else if (this.move !== null && prng.chance(0.1)) {
      await this.move(name);
    } else if (prng.chance(0.02)) {
      const offset = BigInt(prng.between(0, this.#position >> 1));
      await client.ask("kafka trim", subject, (service) => service.trim(name, offset));
    } else if (this.#forkCount < FORKS_MAX && prng.chance(0.03)) {
      await this.#fork();
    } else if (prng.chance(0.2)) {
      await this.#append();
    } else {
      await (prng.chance(0.3) ? this.#readStore() : this.#follow());
    }
  }

  async #append(): Promise<void> {
    const { client, checker } = this.shared;
    const transaction = checker.begin("undecided");
    const label = checker.newLabel(transaction);
    const request = { ...APPEND, name: this.#name, records: [textRecord(label)] };
    const response = await client.ask("kafka stream append", { name: this.#name, detail: "" }, (service) => service.append(request));
    if (response.kind !== "value") return;
    transaction.acknowledged.push({ topic: this.topic, offset: response.value.nextOffset - 1, label });
    checker.noteOutcome(transaction, "committed");
  }

  async #follow(): Promise<void> {
    const { client, checker } = this.shared;
    const request = this.#request(this.#name, this.#position);
    const response = await client.ask("committed read", { name: this.#name, detail: "" }, (service) => service.read(request));
    if (response.kind !== "value") return;
    const { next, info } = response.value;
    if (info.highWatermark !== undefined) this.stage.world.trace.count("read held back by a transaction");
    checker.notePage(this.topic, seenIn(response.value));
    this.#position = next;
  }

  /** Reads the stream or a fork from the data objects, on any node. */
  async #readStore(): Promise<void> {
    const { client, checker, forks } = this.shared;
    const name = this.prng.pick([this.#name, ...forks.filter(({ topic }) => topic === this.topic).map((fork) => fork.name)]);
    const request = this.#request(name, this.prng.between(0, this.#position));
    const response = await client.ask("read of the store", { name: "", detail: name }, (_service, _topics, { built }) =>
      built.committed?.read(request),
    );
    if (response.kind === "value" && response.value !== undefined) checker.notePage(this.topic, seenIn(response.value));
  }

  #request(name: string, from: number): ReadRequest {
    return { name, from, recordsMax: this.prng.pick([0, 0, 1, 5]), bytesMax: Math.round(this.prng.magnitude(10, 100_000)) };
  }

  async #fork(): Promise<void> {
    const { client, forks } = this.shared;
    const name = `${this.#name}-fork-${this.#forkCount++}`;
    const fork = { sourceName: this.#name, offset: null, subOffset: 0 };
    const subject = { name, detail: "", sourceName: this.#name };
    const response = await client.ask("kafka fork", subject, (service) => service.create({ ...SETTINGS, name, fork }));
    if (response.kind === "value") forks.push({ name, topic: this.topic });
  }
}
