/** Runs one sequence of steps on a new node and a new model. */
import { QueueApi } from "./api.ts";
import { waitsForDeadParent } from "./calls/dead-parents.ts";
import { followCalls } from "./calls/steps.ts";
import { checkEverything } from "./checks.ts";
import { expectEqual } from "./difference.ts";
import { ClusterNode } from "./fair/cluster-node.ts";
import { checkSourceIsTrimmed } from "./groups/steps.ts";
import { checkStoredSteps } from "./job-steps.ts";
import { Crashed, ModelNode } from "./node.ts";
import { Senders } from "./senders.ts";
import { arrange, budgetsOf, HOUR_MS } from "./set-ups.ts";
import { checkSourceIsThinned } from "./sleepers/steps.ts";
import { STEPS } from "./steps.ts";
import { World } from "./world.ts";

/** The model must have seen a job's letter before these. */
const STEPS_OF_LETTERS = ["cancel", "runNow", "redrive", "purgeDead", "set"];
/** No send waits through these to be repeated, because they take hours or replace the source. */
const STEPS_AFTER_RESEND = ["wait", "weekend", "recreate"];
const EAGER_THINNING = { uploadIntervalMs: 5000, cleaning: { thinningWaitMs: 5000, thinningRecordsMin: 1 } };

export class Session {
  readonly node;
  readonly world;
  readonly senders;
  #crashAt;

  constructor(readonly setUp) {
    this.node = setUp.failsOver ? new ClusterNode() : new ModelNode({ budgets: budgetsOf(setUp), ...(setUp.thins && EAGER_THINNING) });
    this.world = new World(this.node);
    this.senders = new Senders(this.node, this.world);
  }

  async start() {
    const { clock } = this.node;
    clock.stepWall(HOUR_MS - (clock.nowMs() % HOUR_MS));
    await this.node.start();
    await arrange(this);
  }

  api(name) {
    return new QueueApi(this.node, name);
  }

  async run(step) {
    const { node, world } = this;
    if (this.senders.isResendDue || STEPS_AFTER_RESEND.includes(step.do)) await this.senders.resend();
    const queue = world.queues.get(step.queue ?? "jobs");
    const job = queue?.jobs.find(({ name }) => name === step.job);
    if (queue === undefined || (step.job !== undefined && job === undefined)) return;
    // The second queue gets a letter only once the first has read the record.
    if (queue.name === "letters" || STEPS_OF_LETTERS.includes(step.do)) await this.#readInvalidJobs();
    const leased = [...world.queues.values()].flatMap((each) => each.inState("leased"));
    if (leased.some(({ record }) => record.isRemoved)) await this.readWhatDependsOnReading();
    if (step.do === "receive" || step.do === "receiveFromAll") await this.#readDeferredJobs();
    // Two queues cannot change in one write. If the dead-letter queue has given a letter up, a repeat takes that for its own doing.
    const changesTwoQueues = queue.deadLetterQueue !== null && ["cancel", "purgeDead", "runNow"].includes(step.do);
    // The copy of an invalid job dies again, so a repeated redrive would move it twice.
    const isRepeatable = !(queue.movesLetters && step.do === "redrive" && queue.inState("dead").some(({ isInvalid }) => isInvalid));
    this.#crashAt = changesTwoQueues || !isRepeatable ? undefined : step.crashAt;
    await STEPS[step.do](this, { api: this.api(queue.name), queue, job }, step);
    // This comes before the node has had time for what follows from the step.
    if (step.thenCrashes) await STEPS.crash(this);
    await node.jump(1);
    await world.observe();
    expectEqual("a send or a move appends its record", "the missing records", world.expected, []);
    await followCalls(this);
    for (const each of world.queues.values()) each.turns.update();
  }

  /**
   * Makes the step's request, during which the node crashes if the step says so. If that leaves the request without a response, this
   * calls `recover` on the restarted node and returns null.
   */
  async send(request, recover = request) {
    const { node } = this;
    node.crashesIn = this.#crashAt ?? Number.POSITIVE_INFINITY;
    try {
      return await request();
    } catch (error) {
      if (!(error instanceof Crashed)) throw error;
      await node.start();
      await recover();
      return null;
    } finally {
      node.crashesIn = Number.POSITIVE_INFINITY;
    }
  }

  /**
   * A queue cannot know what a record held that was removed before the queue could read it. That matters for a job that is invalid or a
   * duplicate, and for the job that it duplicates. It also matters for a moved job, whose record leads to its first id. So a step that
   * removes records has their queues read them first.
   */
  async readWhatDependsOnReading() {
    await this.#read((job) => job.isInvalid || job.duplicateOf !== undefined || job.id?.startsWith("moved-"));
  }

  /** Checks everything. Then it finishes all jobs, to see that each is delivered, and that nothing else is. */
  async finish() {
    await this.senders.resend();
    await this.#checkFinished();
    // "twin" comes last, because it also gets the jobs that are sent to "jobs" here.
    const queues = ["letters", "children", "jobs", "twin"].flatMap((name) => this.world.queues.get(name) ?? []);
    await this.#readInvalidJobs();
    if (this.setUp.thins) await checkSourceIsThinned(this);
    for (const queue of queues) await checkEverything(this.api(queue.name), queue);
    await checkStoredSteps(this);
    for (const queue of queues) {
      await this.#sendEachIdAgain(queue);
      await this.#sendEachNameAgain(queue);
      if (queue.settings.paused) await this.run({ do: "set", queue: queue.name, settings: { paused: false } });
      if (queue.settings.rateMax !== null) await this.run({ do: "set", queue: queue.name, settings: { rateMax: null } });
      for (const job of queue.inState("leased")) await this.run({ do: "cancel", queue: queue.name, job: job.name });
      while (queue.keyLocks.values().some(({ untilMs }) => untilMs > this.world.nowMs)) await this.run({ do: "pause" });
      for (const job of queue.inState("delayed")) await this.run({ do: "runNow", queue: queue.name, job: job.name });
      while (queue.unfinished.length > 0) {
        await this.run({ do: "receive", queue: queue.name, max: 100 });
        const leased = queue.inState("leased");
        // These would stay, and block their keys.
        const ofDeadParents = queue.inState("ready").filter((job) => waitsForDeadParent(queue, job));
        if (leased.length + ofDeadParents.length === 0)
          expectEqual("a job that waits is delivered", queue.name, queue.unfinished.length, 0);
        for (const job of ofDeadParents) await this.run({ do: "cancel", queue: queue.name, job: job.name });
        for (const job of leased) await this.run({ do: "ack", queue: queue.name, job: job.name });
      }
      await this.run({ do: "receive", queue: queue.name });
      await this.run({ do: "describe", queue: queue.name });
    }
    await this.#checkFinished();
    if (this.setUp.historyMax !== undefined) await this.run({ do: "check" });
    if (this.setUp.group) await checkSourceIsTrimmed(this);
    await checkStoredSteps(this);
  }

  async #checkFinished() {
    await STEPS.unblockFinished(this);
    if (this.setUp.finished) await this.run({ do: "checkFinished" });
  }

  async #sendEachIdAgain(queue) {
    if (queue.name !== "jobs") return;
    const sent = queue.jobs.filter(({ id }) => id !== null && !id.startsWith("moved-"));
    for (const [id, { key }] of new Map(sent.map((job) => [job.id, job]))) {
      const name = `again-${id}`;
      await this.run({ do: "send", name, id, key: key ?? undefined });
      const job = queue.jobs.find((job) => job.name === name);
      const { state } = await this.api(queue.name).call("GET", `/messages/${job.ref}`);
      const { end, state: before } = sent.findLast((job) => job.id === id && job.end !== "duplicate") ?? {};
      expectEqual(`the id of a ${end ?? before} job`, `whether ${id} is taken`, state === "done", job.state === "done");
    }
  }

  /** The receive shows whether the key is free too. */
  async #sendEachNameAgain(queue) {
    const sent = queue.jobs.findLast(({ origin }) => origin.headers["pico-unique"] === "u");
    if (queue.name !== "jobs" || sent === undefined) return;
    await this.run({ do: "send", name: "again-u", unique: "u", key: sent.key ?? undefined });
    await this.run({ do: "lookUp", job: "again-u" });
    await this.run({ do: "receive", max: 100 });
  }

  /**
   * A receive that has some jobs does not wait for deferred ones, but the model expects it to get all that can run. So a queue that may
   * have run out of a key's entries gets the next ones first.
   */
  async #readDeferredJobs() {
    if (this.setUp.entriesPerKey === undefined || this.world.queues.get("jobs").settings.keyConcurrencyMax === null) return;
    await this.api("jobs").call("GET", "");
    await this.node.settle();
  }

  /** Whether an invalid priority matters depends on whether the queue is fair when it reads the job. */
  #readInvalidJobs() {
    return this.#read((job) => job.isInvalid || job.hasInvalidPriority);
  }

  async #read(isWanted) {
    for (const queue of this.world.queues.values()) {
      if (!queue.jobs.some((job) => isWanted(job) && !job.isKnownToBeRead)) continue;
      await this.api(queue.name).call("GET", "");
      for (const job of queue.jobs) job.isKnownToBeRead = true;
      await this.world.observe();
    }
  }
}
