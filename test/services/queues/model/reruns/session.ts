/**
 * Runs one sequence in which workflows die, and are then rerun or redriven. The queues are "jobs" and "children".
 *
 * The states and the records of the jobs are not predicted but observed after each step, and every change must have a reason. A job keeps
 * its name through its reruns. `setUp.reruns` has the settings of both queues, and the set-up can have these further members:
 * - `failsOver`: there are three nodes, with "jobs" on the first, "children" on the second, and their sources on the third.
 * - `hasTopics`: the sources are topics.
 * - `hasTwin`: a second queue reads the source of "jobs".
 * - `hasLetterQueue`: a queue reads the dead letters of "jobs", so a redrive may move a job and give it another reference.
 */
import { QueueApi, succeeded } from "../api.ts";
import { Nodes } from "../cluster/nodes.ts";
import { expectEqual, fail } from "../difference.ts";
import { Crashed, ModelNode } from "../node.ts";
import { budgetsOf, SHORT_MS, UPKEEP_MS, VERY_LONG_MS } from "../set-ups.ts";
import { RECOVERY_STEPS } from "./recovery-steps.ts";
import { nameOf } from "./rules.ts";
import { WORKER_STEPS } from "./worker-steps.ts";

const QUEUES = ["jobs", "children"];
const SOURCE_NODE_ID = 3;
/** Time for the messages between two queues, and for a dead letter to be stored. */
const POKE_MS = 300;
/** Each generation of a family may need an upkeep. */
const UPKEEPS_UNTIL_CLEAN = 4;

export class RerunSession {
  /**
   * Besides its `name`, `queue` and `body`, each has:
   * - `ref`, `state` and `records`, of its latest replacement.
   * - `firstRef`: the reference of that replacement before any move, and `refs`: all that the job has had.
   * - `replaced`: for each rerun, the `ref` and the last `receipt` of the job that it replaced, and its `request`.
   * - `stored`: the type and name of the records that the current step has added.
   * - `hasDied`: whether it has ever been a dead letter.
   * - `expected`: a state that the current step must lead to, with the `law` that says so.
   */
  jobs = [];

  constructor(readonly setUp) {
    const settings = { budgets: budgetsOf(setUp) };
    this.node = setUp.failsOver ? new Nodes(settings) : new ModelNode(settings);
  }

  async start() {
    const { node, setUp } = this;
    await node.start();
    const settings = { leaseMs: VERY_LONG_MS, deduplicationMs: SHORT_MS, trim: true, ...setUp.reruns };
    for (const [index, queue] of QUEUES.entries()) {
      const kind = setUp.hasTopics ? { "pico-partitions": "2" } : {};
      succeeded("create", await this.#nodeAt(SOURCE_NODE_ID).request("PUT", `/${queue}`, undefined, kind));
      succeeded("create", await this.#nodeAt(index + 1).request("PUT", `/_sys/queues/${queue}`, settings));
    }
    if (setUp.hasTwin) await this.api("twin").call("PUT", "", { source: "/jobs", deadLetters: "/twin-dead" });
    if (setUp.hasLetterQueue) await this.api("letters").call("PUT", "", { source: "/jobs/dead", trim: true });
  }

  #nodeAt(nodeId) {
    return this.setUp.failsOver ? this.node.byId(nodeId) : this.node;
  }

  #ownerOf(stream) {
    return this.setUp.failsOver ? this.node.byId(this.node.ownerIdOf(stream)) : this.node;
  }

  api(queue) {
    return new QueueApi(this.node, queue);
  }

  /** Returns the response, whatever its status. */
  request(queue, method, path, body = undefined) {
    return this.node.request(method, `/_sys/queues/${queue}${path}`, body);
  }

  /**
   * Makes one request, during which the owner of a stream crashes at the given edge of its WAL, or else just after the response.
   * Returns the response, or null if there was none or the server could not finish.
   */
  async requestWithCrash(queue, path, body, { crashesIn, crashesOwnerOf = `queue ${queue}` }) {
    const victim = this.#ownerOf(crashesOwnerOf);
    victim.crashesIn = crashesIn;
    let response = null;
    try {
      response = await this.#ownerOf(`queue ${queue}`).request("POST", `/_sys/queues/${queue}${path}`, body);
    } catch (error) {
      if (!(error instanceof Crashed)) throw error;
    }
    if (!victim.isDown) victim.crash();
    await this.node.start();
    return response?.status === 503 || response?.body.error === "unknown_outcome" ? null : response;
  }

  /** Makes a request during a backup that has already copied the WAL of this stream's owner, and then restores that backup. */
  async requestDuringBackup(queue, path, body, { rollsBackOwnerOf }) {
    const { node } = this;
    await node.beginBackup();
    await node.copyWal(node.ownerIdOf(rollsBackOwnerOf));
    await this.request(queue, "POST", path, body);
    await node.restore();
    await this.pass(UPKEEP_MS);
  }

  /** Follows a job that a redrive has moved. */
  async lookUp(job) {
    const api = this.api(job.queue);
    const status = await api.call("GET", `/messages/${job.firstRef}`);
    if (status.movedTo === undefined) return status;
    job.ref = status.movedTo;
    job.refs.push(job.ref);
    job.wasMoved = true;
    return await api.call("GET", `/messages/${job.ref}`);
  }

  async restart(queue) {
    if (this.setUp.failsOver) return await this.node.failOver(this.node.ownerIdOf(`queue ${queue}`));
    this.node.crash();
    await this.node.start();
  }

  pass(durationMs) {
    return this.node.pass(durationMs);
  }

  async run(step) {
    const job = this.jobs.find(({ name }) => name === step.job);
    if (step.job !== undefined && (job === undefined || job.state === "done")) return;
    await (WORKER_STEPS[step.do] ?? RECOVERY_STEPS[step.do])(this, job, step);
    await this.observe();
  }

  /** Every job that is ready is delivered unless it waits for a dead parent, and nothing else is left of the reruns. */
  async finish() {
    for (const queue of QUEUES) {
      await this.run({ do: "receive", queue });
      await this.pass(UPKEEP_MS);
      await this.run({ do: "receive", queue });
      const { ready, leased, delayed, dead } = await this.api(queue).call("GET", "");
      const count = (state) => this.jobs.filter((job) => job.queue === queue && job.state === state).length;
      const expected = { ready: count("ready"), leased: count("leased"), delayed: count("delayed"), dead: count("dead") };
      expectEqual("there is either the dead job or its one replacement", queue, { ready, leased, delayed, dead }, expected);
    }
    // A crash during any redrive can leave the letter in the dead-letter queue.
    if (this.setUp.hasLetterQueue && !this.hasInterruptedRedrive) {
      const dead = this.jobs.filter(({ queue, state }) => queue === "jobs" && state === "dead");
      expectEqual(
        "a dead-letter queue has only the dead jobs",
        "their number",
        (await this.api("letters").list("ready")).length,
        dead.length,
      );
    }
    if (!this.setUp.hasTwin) return;
    const { messages } = await this.api("twin").call("POST", "/receive", { max: 100 });
    // A child runs only in its own queue.
    const sent = this.jobs.filter(({ queue, isChild }) => queue === "jobs" && !isChild);
    expectEqual("another queue on the source does not run a rerun", "its deliveries", messages.length, sent.length);
  }

  childrenOf(records, name = undefined) {
    const calls = records.filter((record) => record.type === "call" && (name === undefined || nameOf(record) === name));
    const refs = calls.flatMap(({ value }) => value.refs);
    return this.jobs.filter((job) => job.refs.some((ref) => refs.includes(ref)));
  }

  /** These children have lost their parent. They and their descendants are cancelled, but a dead one keeps its letter. */
  expectCancelled(children, law) {
    for (const child of children.filter(({ state }) => state !== "done")) {
      if (child.state !== "dead") child.expected = { state: "done", law };
      child.awaitsCleanup = true;
      this.expectCancelled(this.childrenOf(child.records), law);
    }
  }

  async readRecords({ queue, ref }) {
    const { steps } = await this.api(queue).call("GET", `/messages/${ref}/steps?marks=true`);
    // A copy is stored at another time, and only the first parent of a call matters to the server.
    return steps.map(({ atMs, ...record }) =>
      record.type === "call" ? { ...record, value: { queue: record.value.queue, refs: record.value.refs } } : record,
    );
  }

  async observe() {
    await this.pass(POKE_MS);
    if (this.jobs.some(({ awaitsCleanup }) => awaitsCleanup)) {
      for (let round = 0; round < UPKEEPS_UNTIL_CLEAN; round++) await this.pass(UPKEEP_MS);
      await this.pass(POKE_MS);
    }
    for (const job of this.jobs.filter(({ state }) => state !== "done")) {
      const { state } = await this.lookUp(job);
      checkState(job, state);
      job.state = state;
      job.expected = undefined;
      job.awaitsCleanup = false;
      if (state !== "done") await this.#observeRecords(job);
    }
  }

  async #observeRecords(job) {
    const records = await this.readRecords(job);
    expectEqual("a job's records only grow", job.name, records.slice(0, job.records.length), job.records);
    const added = records.slice(job.records.length).filter(({ type }) => type !== "ended");
    const described = added.map(({ type, name }) => `${type} ${name}`);
    expectEqual("a job has only the records of its own workers and signals", job.name, described, job.stored.splice(0));
    job.records = records;
  }
}

/** "alive" is any state from which a job runs without a redrive. */
function checkState({ name, state: before, expected }, after) {
  const classOf = (state) => (state === "dead" || state === "done" ? state : "alive");
  const { state = classOf(before), law = "no job dies, ends or comes back without a reason" } = expected ?? {};
  if (state !== "any" && classOf(after) !== state) fail(law, `${name} was ${before} and is ${after}, but should be ${state}`);
}
