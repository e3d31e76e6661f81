/**
 * Runs one sequence on three nodes. At first the queue "parents" is on the first, the queue "children" on the second, and the stream of
 * their finished jobs on the third. With `setUp.sourcesApart`, the third also has their sources. `setUp.finished` is "stream",
 * "topic" for two partitions, or absent for queues without that setting.
 *
 * A restore takes each node back to another moment, so no list of jobs could predict the responses. The steps therefore only note what
 * was acknowledged, and `laws.ts` compares that with what the cluster shows in the end.
 */
import { QueueApi, succeeded } from "../api.ts";
import { budgetsOf, LONG_MS } from "../set-ups.ts";
import { checkCalls, checkFinishedJobs, checkResultsAreStable, FINISHED } from "./laws.ts";
import { Nodes } from "./nodes.ts";

export const PARTS = {
  parents: { stream: "queue parents", nodeId: 1 },
  children: { stream: "queue children", nodeId: 2 },
  finished: { stream: FINISHED, nodeId: 3 },
};
const QUEUES = ["parents", "children"];
/** The manual says to repeat a backup during which a node has restarted or a stream has moved. */
const SPOIL_A_BACKUP = ["failOver", "restart", "crashAll", "transfer", "beginBackup"];
/** Time for the upkeeps of two generations, with one more to load their queues. */
const QUIET_MS = 35_000;
const LOSS_MS = 1500;

export class ClusterSession {
  readonly node;
  readonly jobs = [];
  /** Each has its `parent`, `name` and `children`, and by index the `ends` that a delivery has seen. */
  readonly calls = [];
  /**
   * When each backup began (`fromMs`) and was restored (`toMs`). What happened in between may have been undone. `isAnnounced` says
   * whether a node was then started with `--restored`.
   */
  readonly restores = [];

  constructor(readonly setUp) {
    this.node = new Nodes({ budgets: budgetsOf(setUp) });
  }

  async start() {
    const { node, setUp } = this;
    await node.start();
    const kind = setUp.finished === "topic" ? { "pico-partitions": "2" } : {};
    succeeded("create", await node.byId(PARTS.finished.nodeId).request("PUT", FINISHED, undefined, kind));
    for (const stream of setUp.sourcesApart ? ["/parents", "/children"] : []) {
      succeeded("create", await node.request("PUT", stream, undefined, PARTS.finished.nodeId));
    }
    const settings = { leaseMs: LONG_MS, deduplicationMs: LONG_MS, trim: true, finishedJobs: setUp.finished ? FINISHED : undefined };
    for (const name of QUEUES) {
      succeeded("create", await node.request("PUT", `/_sys/queues/${name}`, settings, PARTS[name].nodeId));
    }
  }

  /** Requests go to the queue's coordinator, so that they work while messages between the nodes are lost. */
  api(name) {
    const request = (method, path, body) => this.node.request(method, path, body, this.node.ownerIdOf(PARTS[name].stream));
    return new QueueApi({ request }, name);
  }

  mayBeUndone(atMs) {
    return this.restores.some(({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs);
  }

  /** With `loses`, the "messages" or the "responses" between the nodes are lost during the step and for a moment afterwards. */
  async run(step) {
    const { node } = this;
    const job = this.jobs.find(({ name }) => name === step.job);
    if (step.job !== undefined && job === undefined) return;
    if (node.backup !== null && SPOIL_A_BACKUP.includes(step.do)) return;
    if (step.loses !== undefined) node.lose(step.loses, LOSS_MS);
    await STEPS[step.do](this, { api: this.api(job?.queue ?? step.queue ?? "parents"), job }, step);
    await node.pass(step.loses === undefined ? 1 : LOSS_MS);
  }

  async finish() {
    await this.run({ do: "restore" });
    if (this.calls.length > 0) {
      await this.node.pass(QUIET_MS);
      await checkCalls(this);
    }
    if (this.setUp.finished) await checkFinishedJobs(this);
  }
}

const STEPS = {
  /** `job` is the parent that the header names. */
  async send({ node, jobs }, { job: parent }, { queue = "parents", name, id }) {
    const headers = parent === undefined ? [] : [{ name: "pico-parent", value: parent.ref }];
    const { ref } = await new QueueApi(node, queue).call("POST", "/messages", { body: name, id, headers, output: true });
    jobs.push({ queue, name, id, ref, parent, sentAtMs: node.nowMs, deathsAtMs: [] });
  },

  /** As a worker does, it reads the steps of each job that has any. */
  async receive(session, { api }) {
    const { messages } = await api.call("POST", "/receive", { max: 100 });
    for (const { ref, receipt } of messages) {
      const job = session.jobs.find((each) => each.ref === ref);
      job.receipt = receipt;
      if (session.calls.some(({ parent }) => parent === job)) await readAsWorker(session, api, job);
    }
  },

  async call(session, { api, job }, { name, children: names = [] }) {
    const children = session.jobs.filter((each) => names.includes(each.name));
    if (job.receipt === undefined || children.length === 0) return;
    const { next: from } = await readAsWorker(session, api, job);
    const step = { type: "call", name, value: { queue: children[0].queue, refs: children.map(({ ref }) => ref) } };
    for (const child of children) child.isCalled = true;
    const { stored } = await api.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from, step });
    if (stored) session.calls.push({ parent: job, name, children, ends: new Map(), atMs: session.node.nowMs });
  },

  /** A worker lets its job sleep only while a call is open. */
  async sleep(session, { api, job }) {
    if (job.receipt === undefined) return;
    const { steps } = await readAsWorker(session, api, job);
    const childCount = steps.flatMap(({ type, value }) => (type === "call" ? value.refs : [])).length;
    const isOpen = steps.filter(({ type }) => type === "ended").length < childCount;
    if (isOpen) await api.call("POST", "/settle", { snooze: [{ receipt: job.receipt, delayMs: LONG_MS }] });
  },

  async succeed({ node }, { api, job }) {
    if (job.receipt === undefined) return;
    const { status } = await api.call("POST", `/messages/${job.ref}/output`, { receipt: job.receipt, result: `result of ${job.name}` });
    if (status === "stale") return;
    job.resultAtMs ??= node.nowMs;
    await api.call("POST", "/settle", { ack: [job.receipt] });
  },

  async reject({ node }, { api, job }) {
    if (job.receipt === undefined) return;
    const { stale } = await api.call("POST", "/settle", { reject: [{ receipt: job.receipt, error: "rejected" }] });
    if (stale.length === 0) job.deathsAtMs.push(node.nowMs);
  },

  async cancel(session, { api, job }) {
    // The cancel of a dead letter adds no record, which the laws could not tell from a missing one.
    if (job.deathsAtMs.length > 0) return;
    job.isCancelledByUser = true;
    const response = await api.node.request("DELETE", `/_sys/queues/${job.queue}/messages/${job.ref}`);
    // A restore may have removed the job from the source.
    if (response.status !== 404 || !session.mayBeUndone(job.sentAtMs)) succeeded("cancel", response);
  },

  purge: (_session, { api }) => api.call("POST", "/purge"),
  redrive: (_session, { api }) => api.call("POST", "/redrive"),
  retry: (_session, { api, job }) => api.call("POST", `/messages/${job.ref}/retry`),
  pass: ({ node }, _subjects, { forMs }) => node.pass(forMs),

  failOver: ({ node }, _subjects, { name }) => node.failOver(node.ownerIdOf(PARTS[name].stream)),

  async restart({ node }, _subjects, { name }) {
    node.byId(node.ownerIdOf(PARTS[name].stream)).crash();
    await node.start();
  },

  async crashAll({ node }) {
    node.crash();
    await node.start();
  },

  /** Moves the part to the next node. A queue leaves the streams of its steps and outputs behind. */
  transfer({ node }, _subjects, { name }) {
    const { stream } = PARTS[name];
    return node.transfer(stream, (node.ownerIdOf(stream) % 3) + 1);
  },

  async beginBackup({ node, restores }) {
    await node.beginBackup();
    restores.push({ fromMs: node.nowMs, toMs: Number.NEGATIVE_INFINITY });
  },

  async copyWal({ node }, _subjects, { name }) {
    if (node.backup !== null) await node.copyWal(node.ownerIdOf(PARTS[name].stream));
  },

  /** The workers stop too, and so forget their receipts. A backup may lack the flag that a queue must run, so each gets one request. */
  async restore(session, _subjects, { isAnnounced = false }) {
    const { node, restores, jobs } = session;
    if (node.backup === null) return;
    Object.assign(restores.at(-1), { toMs: node.nowMs, isAnnounced });
    await node.restore({ isAnnounced });
    for (const job of jobs) job.receipt = undefined;
    for (const name of QUEUES) await session.api(name).call("POST", "/settle", {});
  },
};

async function readAsWorker(session, api, job) {
  const response = await api.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0 });
  if (response.status === "running") checkResultsAreStable(session, job, response.steps);
  return response;
}
