/** The part of a run that concerns the outbox: its actors, and the check of its streams after the faults have ended. */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { MIB } from "../../../src/lib/units.ts";
import { recordsOf } from "../../../src/services/topics/segments/local-segments.ts";
import type { TopicStart } from "../../../src/services/topics/topic-service.ts";
import { OUTBOX_STREAMS, OutboxKeeper } from "../actors/outbox/outbox-keeper.ts";
import { OutboxWriter } from "../actors/outbox/outbox-writer.ts";
import { PeerPartitioner } from "../actors/topics/peer-partitioner.ts";
import { OutboxChecker, type RelayedRecord } from "../checkers/outbox-checker.ts";
import type { ClientResponse } from "../clients/client.ts";
import type { Actor } from "../clients/stage.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

const KEEPER_THINK_MS = 4000;
const PARTITION_EVERY_MS = 30_000;
const REQUEST_TIMEOUT_MS = 300_000;
const PAUSE_MS = 1000;
/** Without faults, a relay that deletes no row for this long is stuck. */
const STUCK_MS = 180_000;

export class OutboxScenario {
  readonly #checker: OutboxChecker;
  readonly #keeper: OutboxKeeper;

  constructor(private readonly deps: TopicScenarioDeps) {
    this.#checker = new OutboxChecker(deps.stage.world);
    this.#keeper = new OutboxKeeper(deps, KEEPER_THINK_MS);
  }

  createActors(): readonly Actor[] {
    const { stage, cluster } = this.deps;
    const { nodes, peers, outboxTables } = cluster;
    const writers = [1, 2].map((number) => new OutboxWriter(stage, `outbox writer ${number}`, outboxTables, this.#checker));
    if (nodes.length === 1) return [this.#keeper, ...writers];
    return [
      this.#keeper,
      ...writers,
      new PeerPartitioner(stage, "peer partitioner of the outbox", PARTITION_EVERY_MS, peers, nodes.length),
    ];
  }

  async drain(): Promise<void> {
    const { world } = this.deps.stage;
    const { rows, errors } = this.deps.cluster.outboxTables;
    let stuckAtMs = world.nowMs + STUCK_MS;
    do {
      const leftCount = rows.size;
      await this.#keeper.createMissing();
      await world.scheduler.sleep(PAUSE_MS, "the outbox drains");
      if (rows.size < leftCount) stuckAtMs = world.nowMs + STUCK_MS;
      if (world.nowMs > stuckAtMs) throw world.failed(`the outbox is stuck with ${rows.size} rows, though all faults have ended`);
    } while (rows.size > 0);
    world.check(errors.length === 0, () => `rows of the outbox have failed: ${errors}`);
    for (const name of OUTBOX_STREAMS) {
      const isTopic = this.deps.checker.state.topics.byName(name) !== null;
      this.#checker.checkStream(name, await (isTopic ? this.#readTopic(name) : this.#readStream(name)));
    }
  }

  async #readStream(name: string): Promise<RelayedRecord[]> {
    const found: RelayedRecord[] = [];
    for (;;) {
      const request = { name, from: found.length, recordsMax: 0, bytesMax: MIB };
      const page = await this.#untilValue(() =>
        this.deps.client.ask("outbox check", { name, detail: "" }, (service) => service.read(request), REQUEST_TIMEOUT_MS),
      );
      found.push(...recordsOf(page).map((record) => toRelayed(record, 0)));
      if (page.isUpToDate) return found;
    }
  }

  async #readTopic(name: string): Promise<RelayedRecord[]> {
    const found: RelayedRecord[] = [];
    const subject = { name, detail: "", isUnrouted: true };
    for (let from: TopicStart = "start"; ; ) {
      const request = { name, from, recordsMax: 0, bytesMax: MIB, listener: "pico" } as const;
      const page = await this.#untilValue(() =>
        this.deps.client.ask("outbox check", subject, (_service, topics) => topics.read(request), REQUEST_TIMEOUT_MS),
      );
      // An elastic topic keeps each key in order across its segments.
      found.push(...page.records.map(({ record, segmentId }) => toRelayed(record, page.topic.scaling === null ? segmentId : 0)));
      if (page.isUpToDate) return found;
      from = { position: page.position };
    }
  }

  async #untilValue<Value>(ask: () => Promise<ClientResponse<Value>>): Promise<Value> {
    const { world } = this.deps.stage;
    const stuckAtMs = world.nowMs + STUCK_MS;
    for (;;) {
      const response = await ask();
      if (response.kind === "value") return response.value;
      if (world.nowMs > stuckAtMs) throw world.failed(`a stream of the outbox cannot be read: ${JSON.stringify(response)}`);
      await world.scheduler.sleep(PAUSE_MS, "a stream of the outbox is read again");
    }
  }
}

function toRelayed({ body }: StoredRecord, partition: number): RelayedRecord {
  return { body: Buffer.from(body ?? []).toString(), partition };
}
