/** Creates the streams that are erased, with their tables and their queue. Then it splits, merges, trims and moves them. */
import { Operator } from "../../clients/operator.ts";
import { ERASED_COMPACTED, ERASED_FORK, ERASED_QUEUE, ERASED_SOURCE, ERASED_STREAM, ERASED_TOPIC } from "../../scenario/erasure-options.ts";
import { pickParents } from "../queues/queue-keeper.ts";
import { ErasureActor, type ErasureStage } from "./erasure-stage.ts";

const SETTINGS = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
const COMPACTION = { compact: true, compactMaxLagMs: 3000 };
const TABLE_INTERVAL_MS = 5000;
const LEASE_MS = 5000;
/** The fork waits for this many records, so that it shares some. */
const SHARED_RECORDS_MIN = 10;

export class ErasedStreamKeeper extends ErasureActor {
  constructor(shared: ErasureStage) {
    super(shared, "keeper of erased streams", shared.options.thinkMs * 2);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const { options, createdNames, model } = this.shared;
    for (const name of options.names) {
      const isDue = name !== ERASED_FORK || model.recordsOf(ERASED_STREAM).length >= SHARED_RECORDS_MIN;
      if (isDue && !createdNames.includes(name) && (await this.#create(name)) && (await this.#configure(name))) createdNames.push(name);
    }
    if (createdNames.length === 0) return;
    if (prng.chance(0.15)) await this.#reshape();
    else if (prng.chance(0.2)) await this.#move(prng.pick(createdNames));
    else if (prng.chance(0.1) && options.isTrimmed) await this.#trim(prng.pick(createdNames));
  }

  async #create(name: string): Promise<boolean> {
    const { client, options } = this.shared;
    if (name === ERASED_TOPIC) {
      const request = { name, contentType: SETTINGS.contentType, retention: undefined, shape: options.shape };
      return (await this.askAnyNode("create erased", name, ({ topics }) => topics.create(request))).kind === "value";
    }
    const fork = name === ERASED_FORK ? { sourceName: ERASED_STREAM, offset: null, subOffset: 0 } : null;
    const subject = { name, detail: "", sourceName: fork?.sourceName ?? null };
    await client.ask("create erased", subject, (service) => service.create({ ...SETTINGS, name, fork }));
    return this.streamsOf(name).length > 0;
  }

  async #configure(name: string): Promise<boolean> {
    const { tableNames, isQueueOrdered: ordered, isQueueTrimming: trim } = this.shared.options;
    const response = await this.askAnyNode("configure erased", name, async ({ topics, files, queues }) => {
      if (tableNames.includes(name)) await files.configure(name, { format: "iceberg", intervalMs: TABLE_INTERVAL_MS });
      if (name === ERASED_COMPACTED) await topics.setOptions(name, { options: COMPACTION, retention: {} });
      if (name === ERASED_SOURCE) await queues.create(ERASED_QUEUE, { source: name, leaseMs: LEASE_MS, attemptsMax: null, ordered, trim });
    });
    return response.kind === "value";
  }

  async #reshape(): Promise<void> {
    const { options, createdNames } = this.shared;
    if ("partitions" in options.shape || !createdNames.includes(ERASED_TOPIC)) return;
    const segmentIds = pickParents(this.prng, this.streamsOf(ERASED_TOPIC));
    const response = await this.askAnyNode("reshape erased", `${segmentIds}`, ({ topics }) => topics.reshape(ERASED_TOPIC, segmentIds));
    if (response.kind === "value") this.stage.world.trace.count(segmentIds.length === 1 ? "erased topic split" : "erased topic merged");
  }

  async #move(name: string): Promise<void> {
    const { cluster, log } = this.shared;
    if (cluster.nodes.length === 1) return;
    const stream = this.prng.pick(this.streamsOf(name));
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    log.cluster.noteTransferRequest(stream.name, toNodeId);
    await new Operator(this.stage.world, cluster.nodes).request(`move ${stream.name} to node ${toNodeId}`, (admin) =>
      admin.transfer(name, toNodeId, stream.segment?.segmentId),
    );
  }

  /** A sealed segment is trimmed whole, so that it is removed. Only the queue trims its source. */
  async #trim(name: string): Promise<void> {
    if (name === ERASED_SOURCE) return;
    const stream = this.prng.pick(this.streamsOf(name));
    const isSealed = (stream.segment?.seal ?? null) !== null;
    const offset = BigInt(isSealed ? Number.MAX_SAFE_INTEGER : stream.startOffset + this.prng.below(10));
    await this.askOwner("trim erased", stream.name, ({ service }) => service.trim(stream.name, offset));
  }
}
