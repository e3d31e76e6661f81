/**
 * A transactional producer of either protocol version. It writes records and the offsets of groups. It commits, aborts, stalls beyond its
 * timeout and crashes, and its old requests arrive again during later transactions.
 *
 * In version 1, a late EndTxn arrives on a connection that the producer has given up. A late TxnOffsetCommit would join the next
 * transaction, and no broker can tell. So that producer repeats none, and starts a new epoch if one may still be on its way.
 *
 * Some producers of version 1 act as librdkafka: told that their transaction has timed out, they ask for their next epoch.
 */
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { coordinatorStreamOf } from "../../../../src/services/transactions/coordinator-table.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import type { Transaction } from "../../checkers/transaction-checker.ts";
import type { Serving } from "../../clients/client.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { Connection, ProducerIdentity, Sender, TransactionCalls } from "../../cluster/kafka-transactions.ts";
import { fetchOffset } from "./offset-fetcher.ts";
import { TRANSACTION_GROUPS, type TransactionStage } from "./transaction-stage.ts";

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
  ERROR_CODES.NETWORK_EXCEPTION,
]);

interface Result {
  readonly errorCode: number;
}

interface Request<T extends Result> {
  readonly what: string;
  /** The stream whose owner should get the request. */
  readonly target: string;
  readonly send: (built: Serving["built"], connection: Connection) => Promise<T | undefined> | undefined;
}

export class TransactionalProducer extends ClientActor {
  /** Null until InitProducerId has succeeded. */
  #identity: ProducerIdentity | null = null;
  #timeoutMs = 0;
  /** By topic. */
  readonly #sequences = new Map<string, number>();
  #isSecondVersion = false;
  #isLibrdkafka = false;
  /** Set from the news of a timeout until the next InitProducerId. */
  #timedOut: ProducerIdentity | null = null;
  /** The requests that got no response, by kind. */
  readonly #lost = new Set<string>();
  #connection: Connection = { number: 1, isAbandoned: false, coordinator: null };
  readonly #oldRequests: Request<Result>[] = [];

  constructor(
    private readonly shared: TransactionStage,
    name: string,
    /** The topic in which it commits offsets. */
    private readonly sourceTopic: string,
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
      await this.#linger();
    }
    if (isWhole && shared.topics.includes(this.sourceTopic)) {
      const groups = TRANSACTION_GROUPS.filter(() => prng.chance(0.4));
      isWhole = (await Promise.all(groups.map((group) => this.#sendOffset(identity, transaction, group)))).every(Boolean);
      if (groups.length > 0) await this.#linger();
    }
    if (prng.chance(0.06)) {
      this.stage.world.trace.count("transaction abandoned");
      await this.sleep(prng.around(2000));
      return;
    }
    const next = await this.#end(identity, transaction, isWhole && prng.chance(0.6));
    // After a failed batch, the sequences are unknown.
    if (isWhole && (this.#isSecondVersion || !this.#lost.has("transactional offset commit"))) this.#identity = next;
  }

  async #linger(): Promise<void> {
    const { prng } = this;
    if (this.#oldRequests.length > 0 && prng.chance(0.4)) this.#repeat(prng.pick(this.#oldRequests));
    await this.sleep(prng.chance(0.04) ? Math.min(1.5 * this.#timeoutMs, 5000) : prng.magnitude(1, 100));
  }

  async #init(): Promise<ProducerIdentity | null> {
    const { prng, name } = this;
    const timeoutMs = prng.pick([1000, 5000, TIMEOUT_MS_MAX]);
    const { world } = this.stage;
    const current = this.#timedOut;
    this.#timedOut = null;
    const isSecondVersion = current === null && prng.chance(0.5);
    const result = await this.#ask(this.#toCoordinator("init producer", (calls) => calls.init(name, timeoutMs, current)));
    if (result === null) return null;
    world.check(
      result.errorCode === 0 || this.#lost.has("init producer"),
      () => `${name} got error ${result.errorCode} for its next epoch`,
    );
    if (result.errorCode !== 0) return null;
    if (current !== null) world.trace.count("producer resumed after a timeout");
    this.#isLibrdkafka = current !== null || (!isSecondVersion && prng.chance(0.7));
    this.#timeoutMs = timeoutMs;
    this.#isSecondVersion = isSecondVersion;
    this.#sequences.clear();
    this.#lost.delete("transactional offset commit");
    this.#lost.delete("add to transaction");
    // Like a consumer that resumes, it sees the outcome of its predecessor's last transaction before the next one hides it.
    if (this.shared.topics.includes(this.sourceTopic))
      await Promise.all(TRANSACTION_GROUPS.map((group) => fetchOffset(this.shared, { group, topic: this.sourceTopic }, true)));
    return result;
  }

  #senderOf({ producerId, producerEpoch }: ProducerIdentity): Sender {
    return {
      transactionalId: this.name,
      producerId,
      producerEpoch,
      isSecondVersion: this.#isSecondVersion,
      isLibrdkafka: this.#isLibrdkafka,
    };
  }

  /** Returns whether it was acknowledged. */
  async #sendOffset(identity: ProducerIdentity, transaction: Transaction, group: string): Promise<boolean> {
    const sender = this.#senderOf(identity);
    if (!sender.isSecondVersion) {
      const adding = this.#toCoordinator("add to transaction", (calls, connection) => calls.addGroup(sender, group, connection));
      if ((await this.#ask(adding))?.errorCode !== 0) return false;
    }
    const key = { group, topic: this.sourceTopic };
    const sent = this.shared.offsets.send(key, transaction);
    const send = ({ transactions }: Serving["built"]) => transactions?.commitOffset(sender, key, sent.offset);
    const request = { what: "transactional offset commit", target: groupStreamName(group), send };
    sent.isAcknowledged = (await this.#ask(request))?.errorCode === 0;
    if (sender.isSecondVersion) this.#remember(request);
    if (sent.isAcknowledged) this.stage.world.trace.count(`group offset sent in a transaction, version ${sender.isSecondVersion ? 2 : 1}`);
    return sent.isAcknowledged;
  }

  /** Sends up to three batches without waiting for each other. Returns whether all were acknowledged. */
  async #write(identity: ProducerIdentity, transaction: Transaction, topic: string, added: Set<string>): Promise<boolean> {
    const { prng, name: transactionalId } = this;
    const isFirst = !added.has(topic);
    added.add(topic);
    if (isFirst && !this.#isSecondVersion) {
      const sender = this.#senderOf(identity);
      const adding = this.#toCoordinator("add to transaction", (calls, connection) => calls.addPartition(sender, topic, connection));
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
    const sender = this.#senderOf(identity);
    const { isSecondVersion } = sender;
    // A group may have shown already that it has timed out.
    if (isCommit && transaction.outcome === "open") transaction.outcome = "undecided";
    const request = this.#toCoordinator("end transaction", (calls, connection) => calls.end(sender, isCommit, connection));
    const result = await this.#ask(request);
    if (isSecondVersion) this.#remember(request);
    else if (this.prng.chance(0.5)) this.#leaveBehind(request);
    if (result === null) return null;
    if (result.errorCode === ERROR_CODES.UNKNOWN_PRODUCER_ID) {
      stage.world.check(sender.isLibrdkafka, () => `${this.name} was not fenced by its timeout`);
      // The client reports this as an abort, so no late request excuses it.
      checker.noteOutcome(transaction, "aborted");
      this.#timedOut = identity;
      return null;
    }
    if (result.errorCode !== 0) {
      stage.world.trace.count("transaction refused at its end");
      // A late InitProducerId fences the producer as a successor would, whatever the outcome was. So does the timeout of a transaction
      // that a late request of version 1 has begun.
      if (!this.#lost.has("init producer") && !this.#lost.has("add to transaction")) checker.noteOutcome(transaction, "aborted");
      return null;
    }
    checker.noteOutcome(transaction, isCommit ? "committed" : "aborted");
    stage.world.trace.count(`transaction ${transaction.outcome}, version ${isSecondVersion ? 2 : 1}`);
    if (!isSecondVersion) return identity;
    this.#sequences.clear();
    return result;
  }

  #toCoordinator<T extends Result>(what: string, call: (calls: TransactionCalls, connection: Connection) => Promise<T>): Request<T> {
    return {
      what,
      target: coordinatorStreamOf(this.name),
      send: ({ transactions }, connection) => (transactions === null ? undefined : call(transactions, connection)),
    };
  }

  #remember(request: Request<Result>): void {
    if (this.#oldRequests.push(request) > REPEATED_REQUESTS_MAX) this.#oldRequests.shift();
  }

  /** Goes on with a new connection, while a copy of the request is delayed on the old one. */
  #leaveBehind(request: Request<Result>): void {
    const old = this.#connection;
    this.#reconnect();
    this.#remember({ ...request, send: (built) => request.send(built, old) });
  }

  #reconnect(): void {
    this.#connection.isAbandoned = true;
    this.#connection = { number: this.#connection.number + 1, isAbandoned: false, coordinator: null };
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
      const connection = this.#connection;
      const response = await this.shared.client.ask(what, subject, async (_service, _topics, { built }) => {
        const result = await send(built, connection);
        this.stage.world.check(result?.errorCode !== ERROR_CODES.UNKNOWN_SERVER_ERROR, () => `${what} failed on the server`);
        if (result === undefined || RETRIABLE.has(result.errorCode)) throw unavailable(`error ${result?.errorCode}`);
        return result;
      });
      if (response.kind === "value") return response.value;
      if (response.kind === "lost") {
        this.#lost.add(what);
        this.#reconnect();
      }
      if (this.stage.isOver) break;
      await this.sleep(this.prng.around(RETRY_MS));
    }
    return null;
  }
}
