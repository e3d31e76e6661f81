/**
 * What the docs say about the steps and signals of jobs, for one `QueueModel`. A job's records are a list that only grows, and a job that
 * a redrive has moved goes on with the list of the one that was first sent.
 */

const ENDS_OF_WAITS = ["signal", "elapsed"];

export class StepModel {
  /** By the job that was first sent. */
  #records = new Map();

  constructor(readonly queue) {}

  firstOf(job) {
    const firstRef = job.id?.startsWith("moved-") ? job.origin.headers["pico-first-ref"] : undefined;
    return this.queue.jobs.find(({ ref }) => ref === firstRef) ?? job;
  }

  /** Returns the job that a request with this job's reference reaches, or null if that can no longer run. */
  ownerOf(job) {
    if (job.end === "duplicate") return this.ownerOf(job.duplicateOf);
    const copy = this.queue.jobs.findLast((other) => other !== job && this.firstOf(other) === job && this.#canRun(other));
    return copy ?? (this.#canRun(job) ? job : null);
  }

  /** Returns what a list of the job's steps shows. */
  recordsOf(job) {
    const owner = this.ownerOf(job);
    if (owner === null) return [];
    const first = this.firstOf(owner);
    if (!this.#records.has(first)) this.#records.set(first, []);
    return this.#records.get(first);
  }

  /** Returns the job's list even if it has ended. */
  storedRecordsOf(job) {
    return this.#records.get(this.firstOf(job)) ?? [];
  }

  /** The jobs whose steps may be stored. A letter that a dead-letter queue has finished or moved keeps them until it is trimmed. */
  get firstsWithSteps() {
    const mayKeep = (job) => job.state !== "done" || (job.end === "moved" && job.letter?.isRemoved === false);
    return this.queue.jobs.filter(mayKeep).map((job) => this.firstOf(job));
  }

  /** A worker sends `step`, or only reads if that is undefined. Returns the response. */
  exchange(job, delivery, from, step) {
    const first = this.firstOf(job);
    const records = this.recordsOf(first);
    const isRunning = job.state === "leased" && job.delivery === delivery;
    const stored = step !== undefined && from === records.length && this.ownerOf(first) !== null && (isRunning || !needsLease(step));
    const steps = stored ? [] : records.slice(from);
    if (stored) records.push(step);
    if (stored && job.delivery === delivery) job.attempts = Math.min(job.attempts, 1);
    if (isRunning && (!stored || step.type !== "step")) job.recordWithKnownWaits = job.record;
    return { status: isRunning ? "running" : "stale", stored, steps };
  }

  /** Returns whether it is accepted. */
  signal(job, name, value) {
    const owner = this.ownerOf(job);
    const records = this.recordsOf(job);
    const end = records.find((each) => each.name === name && ENDS_OF_WAITS.includes(each.type));
    if (owner === null || (end !== undefined && end.value !== value)) return false;
    if (end === undefined) records.push({ type: "signal", name, value });
    if (records.some((each) => each.name === name && each.ms !== undefined)) this.wake(owner);
    return true;
  }

  /** Ends the job's snooze or, if it is running, its next one. */
  wake(job) {
    if (job.state === "leased") job.delivery.isWoken = true;
    else if (this.queue.isSnoozed(job)) job.dueAtMs = this.queue.world.nowMs;
  }

  /** Returns the first start of each wait that has not ended. */
  openWaitsOf(job) {
    const records = this.recordsOf(job);
    const isOver = (name) => records.some((each) => each.name === name && ENDS_OF_WAITS.includes(each.type));
    const starts = records.filter(({ name, ms }) => ms !== undefined && !isOver(name));
    return starts.filter((start) => starts.find(({ name }) => name === start.name) === start);
  }

  endSleeps(job) {
    for (const { type, name } of this.openWaitsOf(job)) if (type !== "wait") this.recordsOf(job).push({ type: "elapsed", name });
  }

  /** A dead letter can still run, unless its dead-letter queue has finished it. */
  #canRun(job) {
    if (job.state !== "dead") return job.state !== "done";
    return job.letter?.stream.name !== this.queue.settings.deadLetters || this.queue.copyOf(job)?.isFinished !== true;
  }
}

/** A step has had its effect, and a call has sent its children. A later round of a call sends none. */
function needsLease({ type, name }) {
  return type === "call" ? name.includes("(redriven") : type !== "step";
}
