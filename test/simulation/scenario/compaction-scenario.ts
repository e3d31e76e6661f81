/** The part of a run that concerns compacted streams: their actors, the wait until they are clean, and reading them back. */
import { COMPACTED_TOPICS, CompactedStream } from "../actors/compaction/compacted-stream.ts";
import { CompactionActor } from "../actors/compaction/compaction-actor.ts";
import { latestByKey, type WholeRead } from "../checkers/compaction-checker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";
import type { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

const ACTORS_PER_STREAM = 2;
const FAILED_REQUESTS_MAX = 20;
const REQUEST_TIMEOUT_MS = 300_000;
/** Together longer than the cleaner's longest backoff, and than a pass for every key. */
const DRAIN_ROUNDS_MAX = 100;
const DRAIN_PAUSE_MS = 5000;

export class CompactionScenario {
  readonly #streams: readonly CompactedStream[];
  readonly #prng: Prng;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: SimulationOptions,
  ) {
    const { stage, client } = deps;
    this.#prng = stage.world.prng.branch("compaction");
    this.#streams = COMPACTED_TOPICS.map((topic) => new CompactedStream(topic, stage, client, stage.world.prng.branch(`stream ${topic}`)));
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const operator = new Operator(stage.world, cluster.nodes);
    return this.#streams.flatMap((stream) => {
      const { name, topic } = stream;
      const move = () => {
        const toNodeId = this.#prng.between(1, cluster.nodes.length);
        checker.cluster.noteTransferRequest(name, toNodeId);
        return operator.request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
      };
      const { thinkMs, cluster: clusterOptions } = this.options;
      return Array.from(
        { length: ACTORS_PER_STREAM },
        (_, at) => new CompactionActor(stream, `${topic} ${at}`, thinkMs, clusterOptions && move),
      );
    });
  }

  /** Without further appends, each stream must end up with one record per key, and without expired tombstones. */
  async drain(): Promise<void> {
    const { world } = this.deps.stage;
    for (const stream of this.#streams.filter(({ isCreated }) => isCreated)) {
      for (let round = 0; ; round++) {
        const { records } = await this.#read(stream);
        // The last record stays, even if it is a tombstone.
        const hasExpired = stream.tombstoneRetentionMs !== null && records.slice(0, -1).some(({ label }) => label === null);
        if (latestByKey(records).size === records.length && !hasExpired) break;
        if (round === DRAIN_ROUNDS_MAX) throw world.failed(`${stream.name} is not compacted, although the cluster is idle`);
        // Repeated, because a late request may change them again.
        await stream.setOptions({ compact: true, compactMinLagMs: null, compactMaxLagMs: 1 });
        await world.scheduler.sleep(DRAIN_PAUSE_MS, "the cleaner");
      }
    }
  }

  async readBack(): Promise<void> {
    for (const stream of this.#streams) if (stream.isCreated) await this.#read(stream);
  }

  async #read(stream: CompactedStream): Promise<WholeRead> {
    const { world } = this.deps.stage;
    const { tail } = stream;
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const read = await stream.read(REQUEST_TIMEOUT_MS);
      if (read !== null) {
        world.check(read.endOffset >= tail, () => `${stream.name} ends at ${read.endOffset}, but ${tail} was acknowledged`);
        return read;
      }
      await world.scheduler.sleep(500, "ask again");
    }
    throw world.failed(`${stream.name} cannot be read, though all faults have ended`);
  }
}
