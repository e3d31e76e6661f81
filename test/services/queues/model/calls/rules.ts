/**
 * What the docs say about child jobs. A parent's end cancels its children at once in the model, and the node then gets time to follow.
 * The ends of children may be stored in any order, so they are observed, and each must be one that its child has had.
 */
import { fail } from "../difference.ts";

export class CallModel {
  /** The jobs that have stored a call, and can still run. */
  parents = [];
  /** The parents that have ended since the node last had time to follow. */
  endedParents = [];
  /** The names of the queues in which a dead parent has lost its id since then. That takes effect when the queue reads the newer job. */
  queuesWithTakeovers = new Set();

  /** `first` is the parent as it was first sent, and `stream` is the hidden stream of its steps. */
  add(queue, first, stream, { name, childQueue, jobs }) {
    if (this.parentOf(first) === undefined) this.parents.push(new Parent(queue, first, stream));
    const children = jobs.map((job, index) => ({ call: name, index, queue: childQueue, job, endsSoFar: [], storedEnd: null }));
    const parent = this.parentOf(first);
    // A worker whose sends were cut short has stored a partial call, which the whole one replaces.
    const replaced = parent.children.filter(({ call }) => call.startsWith(`${name} (partial`));
    parent.replacedChildren.push(...replaced);
    parent.children = [...parent.children.filter((child) => !replaced.includes(child)), ...children];
  }

  parentOf(first) {
    return this.parents.find((parent) => parent.first === first);
  }

  /** Call whenever a job may have ended. */
  update() {
    for (;;) {
      const ended = this.parents.find(({ job }) => job === null);
      if (ended === undefined) break;
      this.parents = this.parents.filter((parent) => parent !== ended);
      this.endedParents.push(ended);
      ended.cancelChildren();
    }
    for (const parent of this.parents) this.#cancelIfSuperseded(parent);
    for (const child of this.parents.flatMap(({ openChildren }) => openChildren)) {
      const end = endOf(child);
      if (end !== null && end.type !== child.endsSoFar.at(-1)?.type) child.endsSoFar.push(end);
    }
  }

  /** A dead job whose id another has taken loses its children, once for each death. Those that were redriven since the death are spared. */
  #cancelIfSuperseded(parent) {
    const { job, queue } = parent;
    if (job?.state !== "dead" || parent.supersededRecord === job.record || !queue.ids.isTakenOver(job)) return;
    parent.supersededRecord = job.record;
    this.queuesWithTakeovers.add(queue.name);
    parent.cancelChildren(job.deadAtMs);
  }
}

class Parent {
  /** Those of all its calls. */
  children = [];
  /** Those of partial calls that a later call has replaced. They get no more ends there, but are still cancelled. */
  replacedChildren = [];

  constructor(
    readonly queue,
    readonly first,
    readonly stream,
  ) {}

  /** The job itself, or the copy that a redrive has made. Null once it has ended. */
  get job() {
    return this.queue.isDeleted ? null : this.queue.steps.ownerOf(this.first);
  }

  get records() {
    return this.queue.steps.recordsOf(this.first);
  }

  get openChildren() {
    return this.children.filter(({ storedEnd }) => storedEnd === null);
  }

  /** Even a dead parent must get these ends now, because a child's output may have expired by the time of a redrive. */
  get overdueChildren() {
    return this.openChildren.filter((child) => endOf(child) !== null);
  }

  /** What a lookup shows. A child that is in a later round counts only there. */
  get counts() {
    const latest = [...new Map(this.children.map(({ job, storedEnd }) => [job, storedEnd?.type ?? "open"])).values()];
    const count = (type) => latest.filter((each) => each === type).length;
    return { succeeded: count("result"), dead: count("dead"), removed: count("removed"), open: count("open") };
  }

  cancelChildren(sparesFromMs = Number.POSITIVE_INFINITY) {
    // A child whose result has arrived has ended, even if its worker has yet to acknowledge it.
    const inLatestRound = new Map(this.children.map((child) => [`${child.call.replace(/ \(.*\)$/, "")} ${child.job.ref}`, child]));
    const withoutResult = [...inLatestRound.values()].filter(({ storedEnd }) => storedEnd?.type !== "result");
    for (const { queue, job } of withoutResult) cancelIfOwn(this.first, queue, job, sparesFromMs);
  }

  /** The node has appended this record to the parent's steps. */
  addEnd(record) {
    const { type, name, value } = record;
    const subject = `${this.first.name} has got ${JSON.stringify(record)}`;
    const child = this.openChildren.find(({ call, index }) => type === "ended" && call === name && index === value.index);
    if (child === undefined) fail("a child has one end", subject);
    if (!child.endsSoFar.some((end) => end.type === value.end.type && end.value === value.end.value)) {
      fail("a parent gets its child's end", `${subject}, but ${child.job.name} has had ${JSON.stringify(child.endsSoFar)}`);
    }
    child.storedEnd = value.end;
    this.records.push(record);
    if (!this.openChildren.some(({ call }) => call === name)) this.queue.steps.wake(this.job);
  }
}

/** Returns the job that runs for a child: the original of a duplicate, or the copy that a redrive has made. */
export function runningJobOf(queue, child) {
  const original = child.duplicateOf ?? child;
  return queue.movedCopyOf(original) ?? original;
}

export function hasBeenRedriven(queue, child) {
  const job = runningJobOf(queue, child);
  return queue.stateOf(job) !== "dead" && job.record !== (child.duplicateOf ?? child).origin;
}

export function isOwnChild(parent, child) {
  return (child.duplicateOf ?? child).origin.headers["pico-parent"] === parent.ref;
}

export function cancelIfOwn(parent, queue, child, sparesFromMs = Number.POSITIVE_INFINITY) {
  const job = runningJobOf(queue, child);
  if (queue.isDeleted || !isOwnChild(parent, child)) return;
  const duplicates = queue.jobs.filter(({ duplicateOf }) => duplicateOf === (child.duplicateOf ?? child));
  if (duplicates.some(({ origin }) => origin.headers["pico-parent"] !== parent.ref)) return;
  if (hasBeenRedriven(queue, child) && (job.redrivenAtMs ?? job.origin.timestamp) >= sparesFromMs) return;
  if (queue.stateOf(job) === "dead") queue.world.calls.parentOf(queue.steps.firstOf(job))?.cancelChildren(sparesFromMs);
  // Without the record of a running job, its queue cannot see whose child it is.
  else if (!job.record.isRemoved && queue.unfinished.includes(job)) queue.cancel(job);
}

/** A child's end is what a read of its output says. */
function endOf({ queue, job }) {
  const type = queue.endOfOutput(job);
  return type === null ? null : { type, value: type === "result" ? (job.original ?? job).result : undefined };
}
