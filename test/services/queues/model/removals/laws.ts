/**
 * A request that ends jobs causes none of those jobs to run, and no later cleanup undoes what a user has done since.
 *
 * Once a cancel is acknowledged, no descendant that it should cancel gets a first lease, also across a crash. That includes the children
 * that no call lists, because their parent's worker has died after sending them.
 *
 * A `Removal` is one such request. It ends the jobs that it names, and their unfinished descendants. A dead descendant stays.
 */
import { fail } from "../difference.ts";

export const NONE_RUNS = "a request that ends jobs causes none of them to run";
export const NO_UNLISTED_STARTS = "a child of a cancelled parent does not start, even if no call lists it";
export const NOTHING_IS_UNDONE = "no cleanup undoes a later redrive";

export class Removal {
  readonly #ended = new Set();
  readonly #redriven = new Set();
  /** The descendants of a job that has been redriven since. The cleanup may or may not have reached them by then. */
  readonly #undecided = new Set();

  /** `before` has each job's state at the time of the request. With `isCancel`, the named jobs are cancelled or purged. */
  constructor(
    private readonly before,
    named,
    isCancel,
  ) {
    const unfinished = named.filter((job) => before.get(job) !== "done");
    for (const job of unfinished) this.#ended.add(job);
    for (const job of unfinished.flatMap((each) => this.#descendantsOf(each))) {
      if (before.get(job) !== "dead") this.#ended.add(job);
    }
    for (const job of this.#ended) {
      const isCancelled = before.get(job) !== "dead" && (isCancel || !unfinished.includes(job));
      for (const child of job.unlisted) this.#noteOrphan(child, isCancelled);
    }
  }

  /** An unlisted child is cancelled only when its turn comes, so no removal can predict its state. */
  #noteOrphan(child, isParentCancelled) {
    child.isOrphan = true;
    child.mustNotStart = isParentCancelled && !child.hasRun;
  }

  #descendantsOf(job) {
    const children = job.children.filter((child) => this.before.get(child) !== "done");
    return children.flatMap((child) => [child, ...this.#descendantsOf(child)]);
  }

  /** The dead letters that the request leaves. */
  get letters() {
    return [...this.before.keys()].filter((job) => this.before.get(job) === "dead" && !this.#ended.has(job));
  }

  /** The jobs that the request ends, and that had a worker. */
  get running() {
    return [...this.#ended].filter((job) => this.before.get(job) === "leased");
  }

  /** Call it if the queue will not know whether earlier redrives came before this request. */
  excuseRedriven() {
    for (const job of this.#ended) {
      if (!job.wasRedriven || !hasEndedAncestor(job, this.#ended)) continue;
      for (const each of [job, ...this.#descendantsOf(job)]) this.#undecided.add(each);
    }
  }

  noteRedrive(job) {
    this.#redriven.add(job);
    job.wasRedriven = true;
    for (const descendant of this.#descendantsOf(job)) if (this.#ended.has(descendant)) this.#undecided.add(descendant);
  }

  /** `jobs` have been delivered since the request began. */
  checkDeliveries(jobs) {
    const started = jobs.filter((job) => this.#ended.has(job) && !this.#undecided.has(job));
    if (started.length > 0) fail(NONE_RUNS, `${started.map(({ name }) => name).join(", ")} started`);
  }

  /** `after` has each job's state once the cleanup is over. */
  checkStates(after) {
    for (const [job, state] of after) {
      if (this.#undecided.has(job) || hasOrphanInLine(job) || this.before.get(job) === "done") continue;
      const hasEnded = state === "done";
      if (hasEnded === this.#ended.has(job)) continue;
      if (this.#redriven.has(job)) fail(NOTHING_IS_UNDONE, `${job.name} has ended`);
      fail("a request ends the jobs that it names, their descendants, and no others", `${job.name} is ${state}`);
    }
  }
}

function hasEndedAncestor({ parent }, ended) {
  return parent !== undefined && (ended.has(parent) || hasEndedAncestor(parent, ended));
}

function hasOrphanInLine(job) {
  return job !== undefined && (job.isOrphan || hasOrphanInLine(job.parent));
}

/** Call it after each step, with the jobs that have been delivered so far. */
export function checkUnlisted(delivered) {
  for (const job of delivered) {
    if (job.mustNotStart) fail(NO_UNLISTED_STARTS, `${job.name} started`);
    job.hasRun = true;
  }
}
