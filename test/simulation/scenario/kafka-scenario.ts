/** The part of a run that concerns Kafka producers and members: their actors, and reading their stream back. */

import { encodeFetchPage } from "../../../src/api/kafka/records/fetch-page.ts";
import { COMPRESSIONS } from "../../../src/engine/kafka-batch/compression.ts";
import { compressionOf } from "../../../src/engine/kafka-batch/wrapping.ts";
import type { MaybePromise } from "../../../src/lib/async/maybe-promise.ts";
import { BufferPool } from "../../../src/lib/buffer-pool.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import { MIB } from "../../../src/lib/units.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import type { ReadPage, ReadRequest, StreamService } from "../../../src/services/streams/stream-service.ts";
import { readFetchedRecords } from "../../api/kafka/support/batches.ts";
import { CoordinatorMover } from "../actors/groups/coordinator-mover.ts";
import { ClassicMember } from "../actors/kafka/classic-member.ts";
import { Deployment, KAFKA_GROUP } from "../actors/kafka/deployment.ts";
import { KafkaMember } from "../actors/kafka/kafka-member.ts";
import { KafkaProducer } from "../actors/kafka/kafka-producer.ts";
import { KAFKA_STREAM, type KafkaStage } from "../actors/kafka/kafka-stage.ts";
import { KafkaStreamKeeper } from "../actors/kafka/kafka-stream-keeper.ts";
import { KafkaChecker, type ReadRecord } from "../checkers/kafka-checker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";
import type { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

const PRODUCERS = 2;
const MEMBERS = 3;
const MOVE_EVERY_MS = 5000;
const SETTLE_MS_MAX = 180_000;
const SEARCHES = 3;
const FAILED_REQUESTS_MAX = 20;
const REQUEST_TIMEOUT_MS = 300_000;

export class KafkaScenario {
  readonly #buffers = new BufferPool(MIB, { fillsReleased: true });
  readonly #shared: KafkaStage;
  readonly #prng: Prng;
  readonly #deployment: Deployment;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: SimulationOptions,
  ) {
    const { stage, client } = deps;
    this.#shared = { stage, client, checker: new KafkaChecker(stage.world), isCreated: false, forks: [], appendTimeMs: 0 };
    this.#prng = stage.world.prng.branch("kafka");
    this.#deployment = new Deployment(stage.world);
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const { thinkMs } = this.options;
    const operator = new Operator(stage.world, cluster.nodes);
    const move = () => {
      const toNodeId = this.#prng.between(1, cluster.nodes.length);
      checker.cluster.noteTransferRequest(KAFKA_STREAM, toNodeId);
      return operator.request(`move ${KAFKA_STREAM} to node ${toNodeId}`, (admin) => admin.transfer(KAFKA_STREAM, toNodeId));
    };
    const producers = Array.from({ length: PRODUCERS }, (_, at) => new KafkaProducer(this.#shared, `kafka producer ${at}`, thinkMs));
    const assignor = stage.world.prng.branch("assignor").pick(["uniform", "range"] as const);
    const consumers = Array.from(
      { length: MEMBERS },
      (_, at) => new KafkaMember(this.#shared, `kafka member ${at}`, this.#deployment, assignor),
    );
    const streamIdOf = (name: string) => checker.state.streamByName(name)?.streamId;
    const members = [...consumers, new ClassicMember(this.#shared, this.#deployment, streamIdOf)];
    this.#deployment.members.push(...members);
    const mover = new CoordinatorMover(stage, MOVE_EVERY_MS, groupStreamName(KAFKA_GROUP), operator, cluster.nodes.length, checker.cluster);
    const group = this.options.cluster === null ? members : [...members, mover];
    return [new KafkaStreamKeeper(this.#shared, thinkMs, this.options.cluster === null ? null : move), ...producers, ...group];
  }

  async #awaitStableGroup(): Promise<void> {
    const { world } = this.deps.stage;
    const endMs = world.nowMs + SETTLE_MS_MAX;
    const { members, protocol } = this.#deployment;
    const staying = members.filter((member) => member.protocol === protocol);
    for (const member of members) if (member.protocol !== protocol) await member.leave();
    while ((await Promise.all(staying.map((member) => member.heartbeat()))).includes(false)) {
      world.check(world.nowMs < endMs, () => "the Kafka group does not become stable, though all faults have ended");
      await world.scheduler.sleep(500, "the Kafka group settles");
    }
  }

  async readBack(): Promise<void> {
    const { checker, isCreated, forks } = this.#shared;
    await this.#awaitStableGroup();
    if (!isCreated) return;
    await this.#readStream(KAFKA_STREAM, ({ next }, records) => checker.checkRecords(next - records.length, records));
    for (const name of forks)
      await this.#readStream(name, ({ info }, records) => checker.checkFork(info.startOffset, info.nextOffset, records));
  }

  /** Gives `check` the records and the last page, and compares them with what consumers and searches find. */
  async #readStream(name: string, check: (page: ReadPage, records: readonly ReadRecord[]) => void): Promise<void> {
    const { checker } = this.#shared;
    const { page, records } = await this.#readAll(name, undefined, recordsOf);
    check(page, records);
    // A late request may have appended or trimmed since.
    const isUnchanged = async () => {
      const { startOffset, nextOffset } = await this.#ask(name, (service) => service.head(name));
      return nextOffset === page.info.nextOffset && startOffset === nextOffset - records.length;
    };
    const fetched = await this.#readAll(name, COMPRESSIONS, (each) => this.#fetchedOf(each));
    if (await isUnchanged()) checker.checkFetched(records, fetched.records);
    const times = records.length === 0 ? [] : Array.from({ length: SEARCHES }, () => Math.max(0, this.#prng.pick(records).createTimeMs));
    for (const time of [...times, "highest" as const]) {
      const found = await this.#ask(name, (service) => service.findByCreateTime(name, { time, pause: async () => {} }));
      if (await isUnchanged()) checker.checkSearch(records, time, found);
    }
  }

  async #readAll(name: string, wrappedCodecs: ReadRequest["wrappedCodecs"], decode: (page: ReadPage) => Iterable<ReadRecord>) {
    const records: ReadRecord[] = [];
    let page: ReadPage | null = null;
    while (page?.isUpToDate !== true) {
      const bytesMax = this.#prng.between(3000, 100_000);
      const request: ReadRequest = { name, from: page?.next ?? "start", recordsMax: 0, bytesMax, wrappedCodecs };
      const read = await this.#ask(name, async (service) => {
        const loan = this.#buffers.openLoan();
        return { loan, page: await service.read({ ...request, loan }) };
      });
      page = read.page;
      records.push(...decode(page));
      read.loan.release();
    }
    return { page, records };
  }

  #fetchedOf({ slices, next }: ReadPage): ReadRecord[] {
    const { trace } = this.deps.stage.world;
    for (const { batch } of slices) if (batch.wrapped !== null) trace.count(`kafka batch wrapped, ${compressionOf(batch)}`);
    const loan = this.#buffers.openLoan();
    const fetched = encodeFetchPage({ slices, next }, Number.POSITIVE_INFINITY, false, loan).chunks.flatMap(readFetchedRecords);
    const records = fetched.map(({ offset, timestampMs, body }) => ({ offset, createTimeMs: timestampMs, label: labelOf(body) }));
    loan.release();
    return records;
  }

  async #ask<T>(name: string, operate: (service: StreamService) => MaybePromise<T>): Promise<T> {
    const { client, stage } = this.deps;
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const response = await client.ask("kafka check", { name, detail: "" }, operate, REQUEST_TIMEOUT_MS);
      if (response.kind === "value") return response.value;
      await stage.world.scheduler.sleep(500, "ask again");
    }
    throw stage.world.failed(`${name} does not respond, though all faults have ended`);
  }
}

function* recordsOf({ slices }: ReadPage): Generator<ReadRecord> {
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do {
      yield { offset: cursor.offset, createTimeMs: cursor.createTimeMs, label: labelOf(cursor.body()) };
    } while (cursor.offset + 1 < to && cursor.next());
  }
}

function labelOf(body: Uint8Array | null): string {
  return utf8Decoder.decode(body ?? undefined).split(" ")[0] ?? "";
}
