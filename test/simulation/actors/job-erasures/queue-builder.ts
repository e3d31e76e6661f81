/** Creates the queues, with their streams and tables. Then it splits, merges and moves the streams, and moves the queues. */
import { queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import { Operator } from "../../clients/operator.ts";
import { ORDERS, ORDERS_FORK, type QueuePlan } from "../../scenario/job-erasure-options.ts";
import { pickParents } from "../queues/queue-keeper.ts";
import { JobErasureActor, type JobErasureStage } from "./job-erasure-stage.ts";

const STREAM = { contentType: "application/json", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
const TABLE_INTERVAL_MS = 5000;
/** The fork waits for this many jobs, so that it shares some. */
const SHARED_JOBS_MIN = 8;

export class QueueBuilder extends JobErasureActor {
  constructor(shared: JobErasureStage) {
    super(shared, "builder of erased queues", shared.options.thinkMs * 2);
  }

  protected async act(): Promise<void> {
    await this.createMissing();
    if (this.prng.chance(0.1)) await this.#reshape();
    else if (this.prng.chance(0.2)) await this.#move();
  }

  async createMissing(): Promise<void> {
    const { options, queues, model } = this.shared;
    for (const plan of options.queues.slice(queues.length)) {
      const isEarly = plan.settings.source === ORDERS_FORK && model.jobs.filter(({ source }) => source === ORDERS).length < SHARED_JOBS_MIN;
      if (isEarly || !(await this.#create(plan))) return;
      queues.push(plan);
    }
  }

  async #create({ name, settings }: QueuePlan): Promise<boolean> {
    const { tableNames } = this.shared.options;
    for (const stream of [settings.source, settings.deadLetters, settings.finishedJobs ?? []].flat()) {
      if (!(await this.#createStream(stream))) return false;
      if (!tableNames.includes(stream)) continue;
      const table = { format: "iceberg", intervalMs: TABLE_INTERVAL_MS } as const;
      if ((await this.askAnyNode("create table of copies", stream, ({ files }) => files.configure(stream, table))).kind !== "value")
        return false;
    }
    return (await this.askQueues("create erased queue", name, (queues) => queues.create(name, settings))) !== null;
  }

  /** A queue creates its own stream of dead letters. */
  async #createStream(name: string): Promise<boolean> {
    const { client, options } = this.shared;
    if (this.streamsOf(name).length > 0 || name.endsWith("/dead")) return true;
    const shape = options.shapes[name];
    if (shape !== undefined) {
      const request = { name, contentType: STREAM.contentType, retention: undefined, shape };
      await this.askAnyNode("create erased", name, ({ topics }) => topics.create(request));
    } else {
      const fork = name === ORDERS_FORK ? { sourceName: ORDERS, offset: null, subOffset: 0 } : null;
      const subject = { name, detail: "", sourceName: fork?.sourceName ?? null };
      await client.ask("create erased", subject, (service) => service.create({ ...STREAM, name, fork }));
    }
    return this.streamsOf(name).length > 0;
  }

  async #reshape(): Promise<void> {
    for (const [name, shape] of Object.entries(this.shared.options.shapes)) {
      if ("partitions" in shape || this.streamsOf(name).length === 0) continue;
      const segmentIds = pickParents(this.prng, this.streamsOf(name));
      await this.askAnyNode("reshape erased", `${name} ${segmentIds}`, ({ topics }) => topics.reshape(name, segmentIds));
    }
  }

  async #move(): Promise<void> {
    const { cluster, log, queues } = this.shared;
    if (cluster.nodes.length === 1 || queues.length === 0) return;
    const name = this.prng.pick([...this.streamNames, ...queues.map((queue) => queueStreamName(queue.name))]);
    const streams = this.streamsOf(name);
    if (streams.length === 0) return;
    const stream = this.prng.pick(streams);
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    log.cluster.noteTransferRequest(stream.name, toNodeId);
    await new Operator(this.stage.world, cluster.nodes).request(`move ${stream.name} to node ${toNodeId}`, (admin) =>
      admin.transfer(name, toNodeId, stream.segment?.segmentId),
    );
  }
}
