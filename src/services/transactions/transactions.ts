/**
 * Kafka's transactions on one node. A transactional id belongs to one of a fixed number of hidden streams, whose owner is its
 * coordinator. A producer's own requests must arrive there. Those of participants and operators work on any node.
 */

import { TRANSACTION_COORDINATORS, TRANSACTIONAL_IDS_MAX } from "../../domain/limits.ts";
import type { GrowthGate } from "../../domain/memory/growth-gate.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { settlesWithin } from "../../lib/clock.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { STUCK_MS } from "../../lib/telemetry/loop-stats.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { defineOwnerCall, defineTargetCall, type OwnerCall, withHold } from "../cluster/owner-calls.ts";
import { CoordinatorHost } from "../coordination/coordinator-host.ts";
import { EagerLoader, type EagerLoaderDeps } from "../coordination/eager-loader.ts";
import type { OpenTransactionInfo } from "../streams/partition-transactions.ts";
import type { StreamService } from "../streams/stream-service.ts";
import { STATE_STREAM } from "../streams/stream-service.ts";
import {
  type Caller,
  Coordinator,
  type CoordinatorDeps,
  type Outcome,
  type PendingSize,
  sourcesOf,
  type TransactionCounts,
  type TransactionName,
} from "./coordinator.ts";
import { COORDINATOR_STREAMS, coordinatorStreamOf, handToBrokers, type PlacementDeps, TRANSACTIONS_PREFIX } from "./coordinator-table.ts";
import { Markers, type MarkersDeps } from "./markers.ts";
import type { Participants, TransactionEntry } from "./record-format.ts";
import { type ProducerRequest, unknownProducer } from "./rules.ts";
import { SeenCommits } from "./seen-commits.ts";
import { TransactionBudget, type TransactionBudgetDeps } from "./transaction-budget.ts";

/** A node asks the coordinator about each transaction that it has open in two consecutive rounds. */
const OVERDUE_INTERVAL_MS = 5000;
const CONCURRENT_QUESTIONS_MAX = 16;
const LIST_WAIT_MS = 5000;
/** A marker for a stream that cannot be read is retried without end. */
const END_ALL_WAIT_MS = 30_000;

export interface TransactionsDeps
  extends MarkersDeps,
    PlacementDeps,
    Omit<EagerLoaderDeps, "metadata">,
    Omit<TransactionBudgetDeps, "clock" | "log"> {
  readonly random: Random;
  readonly streams: StreamService;
  readonly growth: GrowthGate;
}

export interface Enlistment extends ProducerRequest, Participants, PendingSize, Pick<Caller, "scope"> {
  /** False if the producer must have added the participants itself, as in version 1 of the protocol. */
  readonly adds: boolean;
}

/** A transaction that is open, or whose decision has not reached all participants. */
export interface UnfinishedTransaction {
  readonly transactionalId: string;
  readonly state: "open" | "committing" | "aborting";
  readonly ageMs: number;
  readonly timeoutMs: number;
  readonly streams: readonly string[];
  readonly groups: readonly string[];
}

/** Those of this node's coordinators. A transaction that is still ending counts as open. */
export interface TransactionStats extends Readonly<TransactionCounts> {
  readonly idCount: number;
  readonly openCount: number;
  readonly oldestAgeMs: number;
  /** Those that should have ended long ago, even by their timeouts. */
  readonly overdueCount: number;
}

interface Question extends TransactionName, Pick<Caller, "scope"> {
  readonly abortsOpen: boolean;
}

/** A transaction in streams or groups of this node. */
interface Held extends TransactionName {
  readonly participants: (number | string)[];
  readonly epoch: number;
}

/**
 * An id is 63 random bits, so it needs no coordination and stays unique after a restore. Two equal ids would do harm only within one
 * stream. Even if that remembers a million producers, a new id matches one of them with a probability of 1 in 9 trillion.
 */
export function newProducerId(random: Random): bigint {
  return Buffer.from(random.bytes(8)).readBigUInt64BE() >> 1n;
}

export class Transactions {
  readonly loops: readonly BackgroundLoop[];
  readonly seenCommits = new SeenCommits();
  readonly #counts: TransactionCounts = { committed: 0, aborted: 0, timedOut: 0 };
  readonly #host: CoordinatorHost<Coordinator>;
  readonly #markers: Markers;
  readonly #enlist: OwnerCall<Enlistment, number>;
  readonly #ask: OwnerCall<Question, Outcome>;
  readonly #listUnfinished: OwnerCall<null, UnfinishedTransaction[]>;
  #heldBefore = new Set<string>();

  constructor(private readonly deps: TransactionsDeps) {
    const { clock, log: logger, random, onFatal } = deps;
    this.#markers = new Markers(deps);
    const coordinatorDeps: CoordinatorDeps = {
      ...deps,
      idsMax: TRANSACTIONAL_IDS_MAX / TRANSACTION_COORDINATORS,
      budget: new TransactionBudget(deps),
      counts: this.#counts,
      seenCommits: this.seenCommits,
      newProducerId: () => String(newProducerId(random)),
      deliver: (entry, signal) => this.#markers.deliver(entry, signal),
    };
    const host = new CoordinatorHost(deps, {
      load: (name) => Coordinator.load(coordinatorDeps, name),
      onRemoved: () => loader.searchAgain(),
    });
    const loader: EagerLoader = new EagerLoader(deps, host, {
      name: "transactions",
      streamPrefix: TRANSACTIONS_PREFIX,
      listener: "pico",
      afterRound: () => handToBrokers(deps, [...host.running.keys()]),
    });
    this.#host = host;
    const coordinatorOf = ({ name }: StreamEntry): Promise<Coordinator> => host.get(name);
    const enlist = defineTargetCall(deps, "transaction enlist", coordinatorOf, async (coordinator, { scope, ...request }: Enlistment) =>
      request.adds ? coordinator.add(request, { scope }) : coordinator.verify(request, { scope }),
    );
    this.#enlist = withHold(deps.holds, enlist);
    this.#ask = defineTargetCall(deps, "transaction outcome", coordinatorOf, async (coordinator, question: Question) =>
      coordinator.outcomeOf(question, question.abortsOpen, { scope: question.scope }),
    );
    this.#listUnfinished = defineOwnerCall(deps, "transaction list", async ({ name }) =>
      (await host.get(name)).unfinished().map((entry) => this.#summarize(entry)),
    );
    const options = { name: "overdue_transactions", task: "checking for overdue transactions", intervalMs: OVERDUE_INTERVAL_MS };
    this.loops = [loader.loop, new BackgroundLoop({ ...options, clock, logger, round: () => this.#resolveOverdue(), onFatal })];
  }

  /** The coordinator in one of `COORDINATOR_STREAMS`, or null if no id has used it yet. Fails like a request for that stream. */
  async find(streamName: string): Promise<Coordinator | null> {
    return (await this.#streamIdOf(streamName)) === null ? null : this.#host.get(streamName);
  }

  /** Like `find`, but creates the stream if needed. */
  async create(streamName: string): Promise<Coordinator> {
    const { streams } = this.deps;
    const known = await this.find(streamName);
    if (known !== null) return known;
    await streams.create({ ...STATE_STREAM, records: [], name: streamName });
    return this.#host.get(streamName);
  }

  /** Returns the transaction's number, once the participants are durably part of it. */
  async enlist(request: Enlistment, clientGone?: AbortSignal): Promise<number> {
    const reply = await this.#call(this.#enlist, request.id, request, clientGone);
    if (reply === null) throw unknownProducer(request);
    return reply;
  }

  /**
   * Ends a transaction that a stream of this node has open. It goes through the coordinator, so that all participants get the same
   * outcome. That is a commit if one has been decided already. Throws `permission_denied` if an open one has streams outside `scope`.
   */
  forceAbort(open: OpenTransactionInfo, clientGone?: AbortSignal, scope?: Caller["scope"]): Promise<Outcome> {
    return this.#resolve(heldIn(open), { abortsOpen: true, scope }, clientGone);
  }

  /**
   * For a node without peers whose producers will never return, as in an opened backup. An open transaction would hide the records behind
   * it from committed reads, so it is aborted. One that was decided is completed. Failures are logged, because other streams can be read.
   */
  async endAll(): Promise<void> {
    const { clock, log, metadata } = this.deps;
    const consequence = "committed reads of their streams may end early";
    const names = COORDINATOR_STREAMS.filter((name) => metadata.view.streamByName(name) !== null);
    const ending = mapConcurrently(names, CONCURRENT_QUESTIONS_MAX, async (name) => {
      try {
        await (await this.#host.get(name)).endAll();
      } catch (error) {
        if (!isPicoError(error)) throw error;
        log.warn(`failed to end the transactions of a coordinator; ${consequence}`, { coordinator: name, error });
      }
    });
    if (await settlesWithin(clock, ending, END_ALL_WAIT_MS)) await ending;
    else log.warn(`some transactions have not ended yet; ${consequence}`);
  }

  get stats(): TransactionStats {
    const coordinators = [...this.#host.running.values()];
    const unfinished = coordinators.flatMap((coordinator) => coordinator.unfinished());
    const nowMs = unfinished.length === 0 ? 0 : this.deps.metadata.databaseNowMs();
    return {
      ...this.#counts,
      idCount: coordinators.reduce((sum, { idCount }) => sum + idCount, 0),
      openCount: unfinished.length,
      overdueCount: unfinished.filter(({ startedMs, timeoutMs }) => nowMs - startedMs - timeoutMs >= STUCK_MS).length,
      oldestAgeMs: unfinished.reduce((ageMs, { startedMs }) => Math.max(ageMs, nowMs - startedMs), 0),
    };
  }

  /** Those of the whole cluster, oldest first. `isComplete` is false if a coordinator did not respond. */
  async listUnfinished(): Promise<{ readonly transactions: UnfinishedTransaction[]; readonly isComplete: boolean }> {
    const { clock, metadata } = this.deps;
    const transactions: UnfinishedTransaction[] = [];
    let failureCount = 0;
    const list = async (name: string) => {
      const entry = metadata.view.streamByName(name);
      try {
        if (entry !== null) transactions.push(...((await this.#listUnfinished(entry.streamId, null))?.result ?? []));
      } catch (error) {
        if (!isPicoError(error)) throw error;
        failureCount += 1;
      }
    };
    const listing = Promise.all(COORDINATOR_STREAMS.map(list));
    const isInTime = await settlesWithin(clock, listing, LIST_WAIT_MS);
    if (isInTime) await listing;
    return { transactions: transactions.toSorted((left, right) => right.ageMs - left.ageMs), isComplete: isInTime && failureCount === 0 };
  }

  #summarize(entry: TransactionEntry): UnfinishedTransaction {
    const { metadata } = this.deps;
    const { id: transactionalId, decision, startedMs, timeoutMs, streamIds, groups } = entry;
    const state = decision === null ? "open" : decision.isCommit ? "committing" : "aborting";
    const ageMs = Math.max(0, Math.round(metadata.databaseNowMs() - startedMs));
    return { transactionalId, state, ageMs, timeoutMs, streams: streamIds.length === 0 ? [] : sourcesOf(metadata, entry), groups };
  }

  async #streamIdOf(streamName: string): Promise<number | null> {
    const { metadata } = this.deps;
    // A node that is cut off from the database may not even know that it has peers. Denying a producer would imply an abort.
    if (metadata.view.streamByName(streamName) === null) await metadata.catchUp();
    return metadata.view.streamByName(streamName)?.streamId ?? null;
  }

  /** Returns null if the id's coordinator has never been used. */
  async #call<Request, Result>(
    call: OwnerCall<Request, Result>,
    id: string,
    request: Request,
    clientGone: AbortSignal | undefined,
  ): Promise<Result | null> {
    const streamId = await this.#streamIdOf(coordinatorStreamOf(id));
    return streamId === null ? null : ((await call(streamId, request, undefined, clientGone))?.result ?? null);
  }

  async #resolve(
    { participants, epoch, ...name }: Held,
    terms: Omit<Question, keyof TransactionName>,
    clientGone?: AbortSignal,
  ): Promise<Outcome> {
    const outcome = (await this.#call(this.#ask, name.id, { ...name, ...terms }, clientGone)) ?? "abort";
    if (outcome === "pending") return outcome;
    // The coordinator's own marker is ignored if this one comes first. Later batches are refused all the same, by their number.
    const marker = { producerId: name.producerId, epoch, number: name.number, isCommit: outcome === "commit" };
    await this.#markers.sendOnce(participants, marker);
    return outcome;
  }

  /** A restore is not one cut across nodes. It can leave a participant with a transaction for which no marker will ever be sent. */
  async #resolveOverdue(): Promise<void> {
    const held = this.#listHeld();
    const overdue = [...held].flatMap(([key, each]) => (this.#heldBefore.has(key) ? each : []));
    this.#heldBefore = new Set(held.keys());
    const failures: unknown[] = [];
    await mapConcurrently(overdue, CONCURRENT_QUESTIONS_MAX, (each) =>
      this.#resolve(each, { abortsOpen: false }).catch((error: unknown) => {
        if (!isPicoError(error)) throw error;
        failures.push(error);
      }),
    );
    if (failures.length > 0) throw unavailable(`failed to check ${failures.length} open transactions`, { cause: failures[0] });
  }

  /** Has one entry for each transaction. A key and a question for each partition would take more memory than the transactions do. */
  #listHeld(): Map<string, Held> {
    const { partitions, offsets } = this.deps;
    const held = new Map<string, Held>();
    const note = (each: Held): void => {
      const key = `${each.producerId} ${each.number} ${each.epoch}`;
      const known = held.get(key);
      if (known === undefined) held.set(key, each);
      else known.participants.push(...each.participants);
    };
    for (const open of partitions.listOpen()) note(heldIn(open));
    for (const { group, id, producerId, number } of offsets.listPending())
      note({ participants: [group], id, producerId, number, epoch: 0 });
    return held;
  }
}

function heldIn({ streamId, transactionalId, producerId, producerEpoch, transactionNumber }: OpenTransactionInfo): Held {
  return { participants: [streamId], id: transactionalId, producerId: String(producerId), epoch: producerEpoch, number: transactionNumber };
}
