/** The part of a run that concerns Kafka's transactions: their actors, the wait until none is open, and reading their streams back. */
import { ABORTED_PAGES_PREFIX } from "../../../src/engine/read/aborted-pages.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import type { ReadPage, ReadRequest } from "../../../src/services/streams/stream-service.ts";
import { coordinatorStreamOf } from "../../../src/services/transactions/coordinator-table.ts";
import { fetchOffset, OffsetFetcher } from "../actors/transactions/offset-fetcher.ts";
import { seenIn, TRANSACTION_GROUPS, TRANSACTION_TOPICS, type TransactionStage } from "../actors/transactions/transaction-stage.ts";
import { TransactionStreamKeeper } from "../actors/transactions/transaction-stream-keeper.ts";
import { TIMEOUT_MS_MAX, TransactionalProducer } from "../actors/transactions/transactional-producer.ts";
import { TransactionChecker } from "../checkers/transaction-checker.ts";
import { type OffsetKey, TransactionOffsetChecker } from "../checkers/transaction-offset-checker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** Each commits the groups' offsets in one topic. */
const PRODUCERS = TRANSACTION_TOPICS.map((topic, at) => ({ name: `transactional producer ${at}`, topic }));
const COORDINATORS = [...PRODUCERS.map(({ name }) => coordinatorStreamOf(name)), ...TRANSACTION_GROUPS.map(groupStreamName)];
const REQUEST_TIMEOUT_MS = 300_000;
const PAUSE_MS = 1000;
/** The longest timeout, and time for the coordinators to be loaded and for a step of the clock. */
const STUCK_MS = TIMEOUT_MS_MAX + 240_000;

/** Small pages make the aborted offsets leave the tail state, and early snapshots include open transactions. */
export function withTransactions(options: SimulationOptions): SimulationOptions {
  const prng = new Prng(`transaction options ${options.seed}`);
  const abortedPageRangesMin = prng.pick([1, 3, 1000]);
  return { ...options, hasTransactions: true, abortedPageRangesMin, stateSnapshotAfterBytes: prng.pick([1, 2000, 100_000]) };
}

export class TransactionScenario {
  readonly #shared: TransactionStage;
  readonly #prng: Prng;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: SimulationOptions,
  ) {
    const { stage, client } = deps;
    const checker = new TransactionChecker(stage.world);
    this.#shared = { stage, client, checker, offsets: new TransactionOffsetChecker(stage.world, checker), topics: [], forks: [] };
    this.#prng = stage.world.prng.branch("transactions");
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const { thinkMs } = this.options;
    const operator = new Operator(stage.world, cluster.nodes);
    const move = (stream: string) => {
      const name = this.#prng.chance(0.45) ? this.#prng.pick(COORDINATORS) : stream;
      const toNodeId = this.#prng.between(1, cluster.nodes.length);
      checker.cluster.noteTransferRequest(name, toNodeId);
      return operator.request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
    };
    return [
      ...TRANSACTION_TOPICS.map((topic) => new TransactionStreamKeeper(this.#shared, topic, thinkMs, this.options.cluster && move)),
      ...PRODUCERS.map(({ name, topic }) => new TransactionalProducer(this.#shared, name, topic, thinkMs / 4)),
      new OffsetFetcher(this.#shared, thinkMs),
    ];
  }

  /** No producer is left, so only the coordinators can end what is open. */
  async readBack(): Promise<void> {
    const { checker, topics, forks } = this.#shared;
    const readAll = async (): Promise<Map<string, number>> => {
      const startOffsets = new Map<string, number>();
      for (const topic of topics) startOffsets.set(topic, await this.#readToEnd(`/${topic}`, topic));
      return startOffsets;
    };
    // The first pass finds out which transactions have committed.
    await readAll();
    for (const group of TRANSACTION_GROUPS) for (const topic of topics) await this.#fetchStable({ group, topic });
    const { committed } = checker;
    checker.checkWhole(await readAll(), committed);
    const { checker: log, stage } = this.deps;
    if (log.state.listStreams(ABORTED_PAGES_PREFIX, null, 1).length > 0) stage.world.trace.count("aborted offsets read from a page");
    for (const { name, topic } of forks) await this.#readToEnd(name, topic);
  }

  async #fetchStable(key: OffsetKey): Promise<void> {
    const { world } = this.deps.stage;
    const stuckAtMs = world.nowMs + STUCK_MS;
    while (!(await fetchOffset(this.#shared, key, true))) {
      if (world.nowMs > stuckAtMs) throw world.failed(`${key.group} has no stable offset in ${key.topic}, though all faults have ended`);
      await world.scheduler.sleep(PAUSE_MS, "the end of a transaction");
    }
  }

  /** Returns the trim point. */
  async #readToEnd(name: string, topic: string): Promise<number> {
    const { client, stage } = this.deps;
    const { world } = stage;
    const stuckAtMs = world.nowMs + STUCK_MS;
    let page: ReadPage | null = null;
    for (;;) {
      const request: ReadRequest = { name, from: page?.next ?? "start", recordsMax: 0, bytesMax: this.#prng.between(300, 100_000) };
      const response = await client.ask("kafka check", { name, detail: "" }, (service) => service.read(request), REQUEST_TIMEOUT_MS);
      page = response.kind === "value" ? response.value : null;
      if (page !== null) this.#shared.checker.notePage(topic, seenIn(page));
      if (page?.isUpToDate === true && page.info.highWatermark === undefined) return page.info.startOffset;
      if (page?.isUpToDate === false) continue;
      if (world.nowMs > stuckAtMs) throw world.failed(`a reader of ${name} is stuck at offset ${page?.next}, though all faults have ended`);
      await world.scheduler.sleep(PAUSE_MS, "the end of a transaction");
    }
  }
}
