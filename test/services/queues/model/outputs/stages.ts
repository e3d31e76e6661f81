/** The queue "jobs" with a ledger, on one node or on three. */
import { StreamPicker } from "../../../../../src/services/ownership/balance/stream-picker.ts";
import { queueStreamName } from "../../../../../src/services/queues/definitions/queue-service.ts";
import { packStreamName } from "../../../../../src/services/queues/results/storage/packs/pack-format.ts";
import { parkedStreamName } from "../../../../../src/services/queues/results/storage/packs/parked-format.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { succeeded } from "../api.ts";
import { Nodes } from "../cluster/nodes.ts";
import { fail } from "../difference.ts";
import { ModelNode } from "../node.ts";
import { Ledger } from "./ledger.ts";
import { packEarlierJob, TTL_MS } from "./moves.ts";
import { StoredJobStreams } from "./stored-job-streams.ts";

export const QUEUE_STREAM = queueStreamName("jobs");
const SETTINGS = { outputTtlMs: TTL_MS, deduplicationMs: 0, trim: true };
const TICK_MS = 1000;

abstract class Stage {
  readonly ledger;

  constructor(readonly node) {
    this.ledger = new Ledger(node, () => this.#queueId);
  }

  /** The first node. */
  abstract get first(): ModelNode;

  get #queueId() {
    return this.first.core.metadata.view.streamByName(QUEUE_STREAM).streamId;
  }

  get packStream() {
    return packStreamName(this.#queueId, TTL_MS / 1000);
  }

  /** Null until the queue has parked something. */
  get parkedStream() {
    return this.first.core.metadata.view.streamByName(parkedStreamName(this.#queueId));
  }

  async start(settings = {}) {
    await this.node.start();
    succeeded("create", await this.node.request("PUT", "/_sys/queues/jobs", { ...SETTINGS, ...settings }));
  }

  /** Where the job's output is. A story that missed its places would check nothing new. */
  async placeOf(name) {
    const { first, ledger } = this;
    const stream = ledger.streamOf(name);
    const stored = (await first.finish(new StoredJobStreams().read(first.core))).find((each) => each.name === stream);
    if (stored?.texts.length > 0) return stored.place;
    if (first.core.cluster.exists(stream)) return "stream";
    return ledger.isRemoved(name) ? "nowhere" : "packed";
  }

  /** A queue trims up to that end if nothing is parked, which would remove the next packs. */
  async checkParkedEnd() {
    const { first, ledger } = this;
    await ledger.api.call("GET", "");
    const stored = new StoredJobStreams();
    await first.finish(stored.read(first.core));
    const end = stored.parkedEndOf(this.#queueId);
    const [tail = 0] = (await first.finish(first.core.cluster.requireTails(parkedStreamName(this.#queueId)))).values();
    if (end > tail) fail("a queue forgets the parked packs that are lost", `it counts ${end}, and its stream has ${tail}`);
  }

  [Symbol.dispose]() {
    this.node.crash();
  }
}

export class LoneStage extends Stage {
  static async start(settings = {}) {
    const stage = new LoneStage(new ModelNode());
    await stage.start(settings);
    await packEarlierJob(stage);
    return stage;
  }

  get first() {
    return this.node;
  }

  async pass(durationMs) {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= TICK_MS) await this.node.pass(Math.min(leftMs, TICK_MS));
  }

  skip(durationMs) {
    return this.node.pass(durationMs);
  }

  async restart() {
    if (!this.node.isDown) this.node.crash();
    await this.node.start();
  }
}

export class ClusterStage extends Stage {
  /** A story says which WAL has which stream, so the balancer must move none. */
  readonly #resumeBalancing = patchMethod(StreamPicker.prototype, "pick", () => async () => []);

  /** Without `hasPacks`, the stream of packs does not exist yet. With it, that stream is on the second node, and the queue on the first. */
  static async start(hasPacks) {
    const stage = new ClusterStage(new Nodes());
    await stage.start();
    if (!hasPacks) return stage;
    await packEarlierJob(stage);
    await stage.node.transfer(stage.packStream, 2);
    return stage;
  }

  get first() {
    return this.node.byId(1);
  }

  pass(durationMs) {
    return this.node.pass(durationMs);
  }

  skip(durationMs) {
    return this.first.jump(durationMs);
  }

  async restart() {
    this.node.crash();
    await this.node.start();
  }

  override [Symbol.dispose]() {
    super[Symbol.dispose]();
    this.#resumeBalancing();
  }
}
