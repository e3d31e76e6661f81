/**
 * Runs one sequence of conversations in the ordered queue "jobs". `rules.ts` has the laws. `setUp.messages` has further settings of the
 * queue, and the set-up can have these other members:
 * - `failsOver`: there are three nodes. At first the queue is on the first, and its source on the third.
 * - `hasTopic`: the source is a topic.
 * - `hasLargeSteps`: a job's first step is too large for the queue's state, so a signal and an ending go to different streams.
 * - `takesAny`: the workers check no body, and let the server take messages without an offer.
 * - `hasOutbox`: the nodes relay an outbox.
 *
 * Any step may have `crashesIn`. A node then crashes at that edge of its WAL, or else just after the response. In a cluster, that is the
 * node `crashesNode` or the queue's, and with `staysDown` the others take its streams over.
 */
import { SimOutbox, SimOutboxTables } from "../../../../simulation/backends/sim-outbox.ts";
import { QueueApi, succeeded } from "../api.ts";
import { Nodes } from "../cluster/nodes.ts";
import { Crashed, ModelNode } from "../node.ts";
import { budgetsOf, VERY_LONG_MS } from "../set-ups.ts";
import { checkFinishedJobs, checkOutcomes, FINISHED } from "./checks.ts";
import { FAULT_STEPS } from "./fault-steps.ts";
import { OPERATOR_STEPS } from "./operator-steps.ts";
import { MessageModel } from "./rules.ts";
import { SENDER_STEPS } from "./sender-steps.ts";
import { WORKER_STEPS } from "./worker-steps.ts";

const STEPS = { ...SENDER_STEPS, ...WORKER_STEPS, ...OPERATOR_STEPS, ...FAULT_STEPS };
const SETTINGS = {
  ordered: true,
  trim: true,
  leaseMs: VERY_LONG_MS,
  deduplicationMs: VERY_LONG_MS,
  attemptsMax: 100,
  finishedJobs: FINISHED,
};
const QUEUE_PATH = "/_sys/queues/jobs";
const SOURCE_NODE_ID = 3;
const FAILOVER_MS = 8000;
const OUTBOX_POLL_MS = 250;
const OUTBOX_REQUEST_BYTES_MAX = 4_000_000;

export class MessageSession {
  readonly outboxTables = new SimOutboxTables(() => this.nowMs);

  /** `count` is told of each rare case that the sequence reaches. */
  constructor(
    readonly setUp,
    readonly count: (kind: string) => void,
  ) {
    const settings = { budgets: budgetsOf(setUp) };
    this.node = setUp.failsOver ? new Nodes(settings) : new ModelNode(settings);
    this.nodes = setUp.failsOver ? [1, 2, 3].map((nodeId) => this.node.byId(nodeId)) : [this.node];
    this.model = new MessageModel(() => this.nowMs, setUp.takesAny === true);
    this.api = new QueueApi(this.node, "jobs");
  }

  get nowMs() {
    return this.nodes[0].clock.nowMs();
  }

  /** The node that coordinates the queue. */
  get coordinator() {
    return this.setUp.failsOver ? this.node.byId(this.node.ownerIdOf("queue jobs")) : this.node;
  }

  async start() {
    const { nodes, setUp } = this;
    if (setUp.hasOutbox) for (const node of nodes) node.outbox = this.#connectOutbox();
    await this.node.start();
    const kind = setUp.hasTopic ? { "pico-partitions": "2" } : {};
    succeeded("create", await (nodes[SOURCE_NODE_ID - 1] ?? this.node).request("PUT", "/jobs", undefined, kind));
    await this.api.call("PUT", "", { ...SETTINGS, ...setUp.messages });
  }

  #connectOutbox() {
    const link = { call: async (_name, _kind, run) => run(), close() {}, service: { world: { trace: { count() {} } } } };
    const settings = { allowedPrefixes: ["/jobs"], pollMs: OUTBOX_POLL_MS };
    return { database: new SimOutbox(this.outboxTables, link), settings, requestBytesMax: OUTBOX_REQUEST_BYTES_MAX };
  }

  pass(durationMs) {
    return this.node.pass(durationMs);
  }

  /** Lets no time pass, so that another request can run meanwhile. */
  begin(method, path, body = undefined) {
    return this.coordinator.begin(method, QUEUE_PATH + path, body);
  }

  /** Makes one request, with the step's crash. Returns the body, or null if it is unknown whether the request has had its effect. */
  async attempt(step, method, path, body = undefined) {
    if (step.crashesIn === undefined) return this.api.call(method, path, body);
    const response = await this.withCrash(step, () => this.coordinator.request(method, QUEUE_PATH + path, body));
    const isUnknown = response === null || response.status >= 503 || response.body.error === "unknown_outcome";
    return isUnknown ? null : succeeded(`${method} ${path.split("/")[1]}`, response);
  }

  /** Like `attempt`, but repeats a request whose outcome is unknown. */
  async call(step, method, path, body = undefined) {
    return (await this.attempt(step, method, path, body)) ?? this.api.call(method, path, body);
  }

  /** Returns null if the crash has interrupted the work. */
  async withCrash({ crashesIn, crashesNode, staysDown }, work) {
    const victim = this.nodes[crashesNode - 1] ?? this.coordinator;
    victim.crashesIn = crashesIn;
    let result = null;
    try {
      result = await work();
    } catch (error) {
      if (!(error instanceof Crashed)) throw error;
    }
    if (!victim.isDown) victim.crash();
    if (staysDown && this.setUp.failsOver) await this.pass(FAILOVER_MS);
    await this.node.start();
    return result;
  }

  async run(step) {
    const job = this.model.jobs.find(({ name }) => name === step.job);
    if (step.job !== undefined && job === undefined) return;
    // A sleeper may wake once for any change.
    if (step.do !== "receive" && step.do !== "sleep") for (const each of this.model.jobs) each.idleWakeCount = 0;
    await STEPS[step.do](this, job, step);
    await this.pass(1);
    this.model.allowTakesWithoutOffer();
  }

  /** Redrives the dead jobs, and lets each job take what it can and succeed. So every message must show up exactly once. */
  async finish() {
    const { model } = this;
    if (this.isFlooded) await this.run({ do: "purge" });
    for (const key of [...model.pausedLines]) await this.run({ do: "resume", key });
    for (let job = this.#nextUnfinished(); job !== undefined; job = this.#nextUnfinished()) {
      if (job.state === "dead") await this.run({ do: "retry", job: job.name });
      else if (job.state === "leased") await this.run({ do: "converse", job: job.name });
      else await this.#deliver(job);
    }
    await this.run({ do: "receive" });
    await checkOutcomes(this);
    if (!this.hasLostHistory) await checkFinishedJobs(this);
  }

  /** The dead come last, so that their messages have had every chance to run by themselves. */
  #nextUnfinished() {
    const { model } = this;
    const isFirst = (job) => job.state === "waiting" && model.line(job.key)[0] === job;
    return (
      model.jobs.find(({ state }) => state === "leased") ?? model.jobs.find(isFirst) ?? model.jobs.find(({ state }) => state === "dead")
    );
  }

  async #deliver(job) {
    if (!this.model.mustBeDelivered().includes(job)) await this.pass(Math.max(0, (job.sleepsUntilMs ?? job.due.toMs) - this.nowMs) + 200);
    await this.run({ do: "receive" });
  }
}
