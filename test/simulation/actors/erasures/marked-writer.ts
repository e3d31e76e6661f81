/** Writes marked records in every way: as appends, as payloads, as compressed Kafka batches and in transactions. It repeats no request. */
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import type { SentRecord } from "../../../../src/services/payloads/payload-service.ts";
import type { AppendResult } from "../../../../src/services/streams/stream-service.ts";
import { coordinatorStreamOf } from "../../../../src/services/transactions/coordinator-table.ts";
import { buildBatch } from "../../../api/kafka/support/batches.ts";
import { chunksOf, digestOf } from "../../../support/payload-bytes.ts";
import type { Serving } from "../../clients/client.ts";
import type { ProducerIdentity, TransactionCalls } from "../../cluster/kafka-transactions.ts";
import type { MarkedRecord } from "../../model/erasures/erasure-model.ts";
import { ERASED_COMPACTED, ERASED_SOURCE, ERASED_STREAM, ERASED_TOPIC } from "../../scenario/erasure-options.ts";
import { ErasureActor } from "./erasure-stage.ts";

const APPEND = { close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
const TOPIC_APPEND = { producer: null, partitionCount: null, mimeType: null, listener: "pico", mayRedirect: false } as const;
const TRANSACTION_TIMEOUT_MS = 30_000;
/** A batch that its codec shrinks is stored as its producer sent it. */
const COMPRESSIBLE_BYTES = 500;
const PRODUCE_VERSION = 12;

export class MarkedWriter extends ErasureActor {
  protected async act(): Promise<void> {
    const { prng } = this;
    const { createdNames, options } = this.shared;
    if (createdNames.length === 0) return;
    const name = prng.pick(createdNames);
    const takesKafka = name === ERASED_STREAM || name === ERASED_COMPACTED;
    if (name === ERASED_STREAM && prng.chance(0.25)) await this.#transact(name);
    else if (takesKafka && prng.chance(0.5)) await this.#produce(name, this.#newRecords(name), null);
    else if (options.hasPayloads && name !== ERASED_COMPACTED && prng.chance(0.2)) await this.#upload(name);
    else await this.#append(name, this.#newRecords(name));
  }

  /** The records for a topic share their key, so that they go to one segment and the response gives their offsets. */
  #newRecords(name: string, count = this.prng.between(1, 5)): MarkedRecord[] {
    const { prng } = this;
    const { model, options } = this.shared;
    const drawKey = (): string => `person-${prng.below(options.keyCount)}`;
    // A queue may keep the keys of its jobs, which the status lists as unreached.
    if (name !== ERASED_SOURCE && prng.chance(0.15)) return [model.newRecord(name, null, 0)];
    const sharedKey = name === ERASED_TOPIC ? drawKey() : null;
    const paddingBytes = prng.chance(0.4) ? COMPRESSIBLE_BYTES : 0;
    return Array.from({ length: count }, () => model.newRecord(name, sharedKey ?? drawKey(), paddingBytes));
  }

  async #append(name: string, records: readonly MarkedRecord[], sent: readonly SentRecord[] = records.map(contentsOf)): Promise<void> {
    const append = async ({ service, topics, payloads }: Serving): Promise<{ segmentId: number; result: AppendResult } | undefined> => {
      const hasTicket = sent.some(({ ticket }) => ticket !== undefined);
      const checked = hasTicket ? await payloads.check(sent, new AbortController().signal) : { records: sent };
      if (name !== ERASED_TOPIC) return { segmentId: 0, result: await service.append({ ...APPEND, name, ...checked }) };
      const result = await topics.append({ ...TOPIC_APPEND, name, ...checked });
      return result.kind === "stored" ? result.parts[0] : undefined;
    };
    const response = await (name === ERASED_TOPIC
      ? this.askAnyNode("marked append", name, append)
      : this.askOwner("marked append", name, append));
    if (response.kind !== "value" || response.value === undefined) return;
    const { segmentId, result } = response.value;
    if (result.startOffset !== null) this.#noteStored(records, segmentId, result.startOffset, result.timestampMs);
  }

  async #upload(name: string): Promise<void> {
    const [record] = this.#newRecords(name, 1);
    const bytes = record?.body ?? null;
    if (record === undefined || bytes === null) return;
    const uploaded = await this.askAnyNode("marked upload", name, async ({ payloads }) => {
      const reservation = await payloads.reserve({ name, contentType: "text/plain", ...digestOf(bytes) });
      await payloads.upload({ ...reservation, sizeBytes: bytes.length, chunks: chunksOf(bytes) });
      return reservation;
    });
    if (uploaded.kind !== "value") return;
    record.payloadPath = uploaded.value.path;
    await this.#append(name, [record], [{ ...contentsOf(record), body: null, ticket: uploaded.value.ticket }]);
  }

  /** Returns whether the batch was acknowledged. */
  async #produce(name: string, records: readonly MarkedRecord[], identity: ProducerIdentity | null): Promise<boolean> {
    const transactional = identity === null ? {} : { producer: { ...identity, baseSequence: 0 }, isTransactional: true };
    const batch = buildBatch(records.map(contentsOf), { compression: this.prng.pick(COMPRESSIONS), ...transactional });
    const options = { transactionalId: identity === null ? null : this.name, version: PRODUCE_VERSION };
    const response = await this.#askKafka("marked produce", name, async ({ built }) => {
      const results = await built.produce?.([{ topic: name.slice(1), records: batch, afterMs: 0 }], options);
      return results?.[0];
    });
    if (response === undefined || response.errorCode !== undefined) return false;
    this.#noteStored(records, 0, Number(response.baseOffset), null);
    return true;
  }

  /** Each transaction has an epoch of its own, which aborts whatever the last one has left open. */
  async #transact(name: string): Promise<void> {
    const { prng, name: transactionalId } = this;
    const identity = await this.#askCoordinator((calls) => calls.init(transactionalId, TRANSACTION_TIMEOUT_MS, null));
    if (identity?.errorCode !== 0) return;
    const records = this.#newRecords(name);
    for (const record of records) record.outcome = "unknown";
    if (!(await this.#produce(name, records, identity))) return;
    await this.sleep(prng.magnitude(100, 10_000));
    const isCommit = prng.chance(0.6);
    const sender = { ...identity, transactionalId, isSecondVersion: true, isLibrdkafka: false };
    const connection = { number: 1, isAbandoned: false, coordinator: null };
    if ((await this.#askCoordinator((calls) => calls.end(sender, isCommit, connection)))?.errorCode !== 0) return;
    for (const record of records) record.outcome = isCommit ? "committed" : "aborted";
    this.stage.world.trace.count(`marked transaction ${isCommit ? "committed" : "aborted"}`);
  }

  #askCoordinator<T>(call: (calls: TransactionCalls) => Promise<T>): Promise<T | undefined> {
    return this.#askKafka("marked transaction", coordinatorStreamOf(this.name), async ({ built }) =>
      built.transactions === null ? undefined : call(built.transactions),
    );
  }

  /** Kafka's errors are part of a response, so a response does not show that the node owns the stream. */
  async #askKafka<T>(what: string, name: string, operate: (serving: Serving) => Promise<T | undefined>): Promise<T | undefined> {
    const subject = { name, detail: "", servedNames: new Set<string>() };
    const response = await this.shared.client.ask(what, subject, (_service, _topics, serving) => operate(serving));
    return response.kind === "value" ? response.value : undefined;
  }

  #noteStored(records: readonly MarkedRecord[], segmentId: number, startOffset: number, timestampMs: number | null): void {
    for (const [at, record] of records.entries()) {
      this.shared.model.noteStored(record, { segmentId, offset: startOffset + at }, timestampMs);
    }
  }
}

function contentsOf({ key, headers, body }: MarkedRecord): NewRecord {
  return { key, headers, body };
}
