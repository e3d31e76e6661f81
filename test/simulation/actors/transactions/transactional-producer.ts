/**
 * A transactional producer of either protocol version. It commits, aborts, stalls beyond its timeout and crashes, and its old requests
 * arrive again during later transactions.
 *
 * In version 1, a late EndTxn can end the next transaction, and no broker can tell. So that producer repeats none, and starts a new epoch
 * if one may still be on its way.
 */
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { coordinatorStreamOf } from "../../../../src/services/transactions/coordinator-table.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import type { Transaction } from "../../checkers/transaction-checker.ts";
import type { Serving } from "../../clients/client.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { ProducerIdentity, TransactionCalls } from "../../cluster/kafka-transactions.ts";
import type { TransactionStage } from "./transaction-stage.ts";

export const TIMEOUT_MS_MAX = 60_000;
const ATTEMPTS_MAX = 12;
const RETRY_MS = 200;
const REPEATED_REQUESTS_MAX = 8;

const RETRIABLE: ReadonlySet<number> = new Set([
  ERROR_CODES.NOT_LEADER_OR_FOLLOWER,
  ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION,
  ERROR_CODES.REQUEST_TIMED_OUT,
  ERROR_CODES.KAFKA_STORAGE_ERROR,
  ERROR_CODES.NOT_ENOUGH_REPLICAS,
  ERROR_CODES.NOT_COORDINATOR,
  ERROR_CODES.COORDINATOR_NOT_AVAILABLE,
  ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS,
  ERROR_CODES.CONCURRENT_TRANSACTIONS,
]);

interface Result {
  readonly errorCode: number;
}

interface Request<T extends Result> {
  readonly what: string;
  /** The stream whose owner should get the request. */
  readonly target: string;
  readonly send: (built: Serving["built"]) => Promise<T | undefined> | undefined;
}

export class TransactionalProducer extends ClientActor {
  /** Null until InitProducerId has succeeded. */
  #identity: ProducerIdentity | null = null;
  #timeoutMs = 0;
  /** By topic. */
  readonly #sequences = new Map<string, number>();
  #isSecondVersion = false;
  /** The requests that got no response, by kind. */
  readonly #lost = new Set<string>();
  readonly #oldRequests: Request<Result>[] = [];

  constructor(
    private readonly shared: TransactionStage,
    name: string,
    thinkMs: number,
  ) {
    super(shared.stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    if (shared.topics.length === 0) return;
    const identity = this.#identity ?? (await this.#init());
    if (identity === null) return;
    this.#identity = null;
    const transaction = shared.checker.begin("open");
    const added = new Set<string>();
    let isWhole = true;
    for (let rounds = prng.between(1, 3); rounds > 0 && isWhole; rounds--) {
      const topics = shared.topics.filter((_topic, at) => prng.chance(0.6) || (at === 0 && added.size === 0));
      isWhole = (await Promise.all(topics.map((topic) => this.#write(identity, transaction, topic, added)))).every(Boolean);
      if (this.#oldRequests.length > 0 && prng.chance(0.4)) this.#repeat(prng.pick(this.#oldRequests));
      await this.sleep(prng.chance(0.04) ? Math.min(1.5 * this.#timeoutMs, 5000) : prng.magnitude(1, 100));
    }
    if (prng.chance(0.06)) {
      this.stage.world.trace.count("transaction abandoned");
      await this.sleep(prng.around(2000));
      return;
    }
    const next = await this.#end(identity, transaction, isWhole && prng.chance(0.6));
    // After a failed batch, the sequences are unknown.
    if (isWhole && (this.#isSecondVersion || !this.#lost.has("end transaction"))) this.#identity = next;
  }

  async #init(): Promise<ProducerIdentity | null> {
    const { prng, name } = this;
    const timeoutMs = prng.pick([1000, 5000, TIMEOUT_MS_MAX]);
    const isSecondVersion = prng.chance(0.5);
    const result = await this.#ask(this.#toCoordinator("init producer", (calls) => calls.init(name, timeoutMs)));
    if (result?.errorCode !== 0) return null;
    this.#timeoutMs = timeoutMs;
    this.#isSecondVersion = isSecondVersion;
    this.#sequences.clear();
    this.#lost.delete("end transaction");
    return result;
  }

  /** Sends up to three batches without waiting for each other. Returns whether all were acknowledged. */
  async #write(identity: ProducerIdentity, transaction: Transaction, topic: string, added: Set<string>): Promise<boolean> {
    const { prng, name: transactionalId } = this;
    const isFirst = !added.has(topic);
    added.add(topic);
    if (isFirst && !this.#isSecondVersion) {
      const adding = this.#toCoordinator("add partition", (calls) => calls.addPartition(transactionalId, identity, topic));
      if ((await this.#ask(adding))?.errorCode !== 0) return false;
    }
    const batches = Array.from({ length: prng.between(1, 3) }, () => this.#nextBatch(identity, transaction, topic));
    const options = { transactionalId, version: this.#isSecondVersion ? 12 : 11 };
    const send = async ({ produce }: Serving["built"]) => {
      const results = (await produce?.(batches, options)) ?? [];
      const errorCode = results.find((result) => result?.errorCode !== undefined)?.errorCode ?? 0;
      return results.length === 0 ? undefined : { errorCode, offsets: results.map((result) => Number(result?.baseOffset)) };
    };
    const request = { what: "transactional produce", target: `/${topic}`, send };
    const result = await this.#ask(request);
    this.#remember(request);
    if (result?.errorCode !== 0) return false;
    for (const [at, { labels }] of batches.entries()) {
      const baseOffset = result.offsets[at] ?? -1;
      transaction.acknowledged.push(...labels.map((label, index) => ({ topic, offset: baseOffset + index, label })));
    }
    return true;
  }

  #nextBatch({ producerId, producerEpoch }: ProducerIdentity, transaction: Transaction, topic: string) {
    const { prng } = this;
    const labels = Array.from({ length: prng.between(1, 3) }, () => this.shared.checker.newLabel(transaction));
    const baseSequence = this.#sequences.get(topic) ?? 0;
    this.#sequences.set(topic, baseSequence + labels.length);
    // A batch that its codec shrinks is wrapped, and the others are merged by uploads.
    const padding = " ".repeat(prng.chance(0.3) ? 500 : 0);
    const options = { producer: { producerId, producerEpoch, baseSequence }, compression: prng.pick(COMPRESSIONS), isTransactional: true };
    const records = buildBatch(
      labels.map((label) => textRecord(label + padding)),
      options,
    );
    return { topic, labels, records, afterMs: prng.chance(0.5) ? 0 : prng.magnitude(1, 100) };
  }

  /** Returns the identity for the next transaction, or null if the producer has to start again. */
  async #end(identity: ProducerIdentity, transaction: Transaction, isCommit: boolean): Promise<ProducerIdentity | null> {
    const { checker, stage } = this.shared;
    const isSecondVersion = this.#isSecondVersion;
    if (isCommit) transaction.outcome = "undecided";
    const request = this.#toCoordinator("end transaction", (calls) => calls.end(this.name, identity, isCommit, isSecondVersion));
    const result = await this.#ask(request);
    if (isSecondVersion) this.#remember(request);
    if (result === null) return null;
    if (result.errorCode !== 0) {
      stage.world.trace.count("transaction refused at its end");
      // A late InitProducerId fences the producer as a successor would, whatever the outcome was.
      if (!this.#lost.has("init producer")) checker.noteOutcome(transaction, "aborted");
      return null;
    }
    checker.noteOutcome(transaction, isCommit ? "committed" : "aborted");
    stage.world.trace.count(`transaction ${transaction.outcome}, version ${isSecondVersion ? 2 : 1}`);
    if (!isSecondVersion) return identity;
    this.#sequences.clear();
    return result;
  }

  #toCoordinator<T extends Result>(what: string, call: (calls: TransactionCalls) => Promise<T>): Request<T> {
    return {
      what,
      target: coordinatorStreamOf(this.name),
      send: ({ transactions }) => (transactions === null ? undefined : call(transactions)),
    };
  }

  #remember(request: Request<Result>): void {
    if (this.#oldRequests.push(request) > REPEATED_REQUESTS_MAX) this.#oldRequests.shift();
  }

  #repeat(request: Request<Result>): void {
    this.stage.world.trace.count(`repeated ${request.what}`);
    this.stage.world.spawn(this.#ask(request, 3).then(() => {}));
  }

  /** Retries as a client does. Returns null if the outcome stays unknown. */
  async #ask<T extends Result>({ what, target, send }: Request<T>, attempts = ATTEMPTS_MAX): Promise<T | null> {
    for (let left = attempts; left > 0; left--) {
      // A client with outdated metadata reaches a node that no longer owns the stream.
      const subject = { name: target, detail: ` by ${this.name}`, isUnrouted: this.prng.chance(0.2) };
      const response = await this.shared.client.ask(what, subject, async (_service, _topics, { built }) => {
        const result = await send(built);
        this.stage.world.check(result?.errorCode !== ERROR_CODES.UNKNOWN_SERVER_ERROR, () => `${what} failed on the server`);
        if (result === undefined || RETRIABLE.has(result.errorCode)) throw unavailable(`error ${result?.errorCode}`);
        return result;
      });
      if (response.kind === "value") return response.value;
      if (response.kind === "lost") this.#lost.add(what);
      if (this.stage.isOver) break;
      await this.sleep(this.prng.around(RETRY_MS));
    }
    return null;
  }
}
