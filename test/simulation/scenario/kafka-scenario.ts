/** The part of a run that concerns Kafka producers: their actors, and reading their stream back. */

import type { MaybePromise } from "../../../src/lib/async/maybe-promise.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import type { ReadPage, ReadRequest, StreamService } from "../../../src/services/streams/stream-service.ts";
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
const SEARCHES = 3;
const FAILED_REQUESTS_MAX = 20;
const REQUEST_TIMEOUT_MS = 300_000;

export class KafkaScenario {
  readonly #shared: KafkaStage;
  readonly #prng: Prng;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: SimulationOptions,
  ) {
    const { stage, client } = deps;
    this.#shared = { stage, client, checker: new KafkaChecker(stage.world), isCreated: false, appendTimeMs: 0 };
    this.#prng = stage.world.prng.branch("kafka");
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
    return [new KafkaStreamKeeper(this.#shared, thinkMs, this.options.cluster === null ? null : move), ...producers];
  }

  async readBack(): Promise<void> {
    const { checker, isCreated } = this.#shared;
    if (!isCreated) return;
    const records: ReadRecord[] = [];
    let page: ReadPage | null = null;
    while (page?.isUpToDate !== true) {
      const request: ReadRequest = { name: KAFKA_STREAM, from: page?.next ?? "start", recordsMax: 0, bytesMax: 100_000 };
      page = await this.#ask((service) => service.read(request));
      records.push(...recordsOf(page));
    }
    checker.checkRecords(page.next - records.length, records);
    // A late request may have appended or trimmed since.
    const isUnchanged = async ({ info }: ReadPage) => {
      const { startOffset, nextOffset } = await this.#ask((service) => service.head(KAFKA_STREAM));
      return nextOffset === info.nextOffset && startOffset === nextOffset - records.length;
    };
    const times = records.length === 0 ? [] : Array.from({ length: SEARCHES }, () => Math.max(0, this.#prng.pick(records).createTimeMs));
    for (const time of [...times, "highest" as const]) {
      const found = await this.#ask((service) => service.findByCreateTime(KAFKA_STREAM, { time, pause: async () => {} }));
      if (await isUnchanged(page)) checker.checkSearch(records, time, found);
    }
  }

  async #ask<T>(operate: (service: StreamService) => MaybePromise<T>): Promise<T> {
    const { client, stage } = this.deps;
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const response = await client.ask("kafka check", { name: KAFKA_STREAM, detail: "" }, operate, REQUEST_TIMEOUT_MS);
      if (response.kind === "value") return response.value;
      await stage.world.scheduler.sleep(500, "ask again");
    }
    throw stage.world.failed(`${KAFKA_STREAM} does not respond, though all faults have ended`);
  }
}

function* recordsOf({ slices }: ReadPage): Generator<ReadRecord> {
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do {
      yield { offset: cursor.offset, createTimeMs: cursor.createTimeMs, label: utf8Decoder.decode(cursor.body() ?? undefined).trim() };
    } while (cursor.offset + 1 < to && cursor.next());
  }
}
