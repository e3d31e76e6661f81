/**
 * Keeps a search true after the user has acted on its matches. An action does not say where a job ends up: a workflow that gets a signal
 * may wait for the next one, and a redriven letter may die again a minute later.
 *
 * A few jobs are looked up on each poll, because the search may have read a whole backlog. For more, the search is repeated when the
 * queue's counts change, and less and less often.
 */
import { mapLimited } from "../../map-limited.js";
import { waitingOutLimits } from "../../requests.js";
import { findJobOrAbsence } from "../api.js";

export const FOLLOWED_JOBS_MAX = 25;
/** The pause after a repeat is at least this many times as long as the repeat took. */
const PAUSE_PER_DURATION = 5;
/** It is also at least this share of the time since the action. */
const PAUSE_PER_AGE = 0.2;

const countsOf = ({ ready, leased, delayed, dead, succeeded, failed }) => [ready, leased, delayed, dead, succeeded, failed].join();

export class FollowUp {
  /** Why the latest lookups have failed, or null. */
  error = null;
  #name;
  #state;
  #search;
  #dependsOnErrors;
  /** By reference, the jobs that may still enter or leave the search's state, as they were listed. */
  #followed = new Map();
  #lookups = null;
  /** `{ counts, sinceMs, nextAtMs }` once the search is to be repeated. `counts` are the queue's before its last run, if they are known. */
  #watch = null;

  /** `search` lists jobs of the queue `name` in `state`. If it `dependsOnErrors`, a job with a new error may no longer match. */
  constructor(search, { name, state, dependsOnErrors }) {
    this.#search = search;
    this.#name = name;
    this.#state = state;
    this.#dependsOnErrors = dependsOnErrors;
  }

  /** Resolves once the search shows these jobs as the server has them. */
  async follow(jobs) {
    for (const job of jobs) this.#followed.set(job.ref, job);
    for (const ref of [...this.#followed.keys()].slice(0, -FOLLOWED_JOBS_MAX)) {
      this.#followed.delete(ref);
      this.watch();
    }
    await this.#lookUpAll();
  }

  /** Repeats the search from now on. `queue` is the description from before its last run. Without that, the next poll repeats it. */
  watch(queue = null) {
    this.#watch = { counts: queue && countsOf(queue), sinceMs: Date.now(), nextAtMs: 0 };
  }

  async poll(queue) {
    if (this.#lookups === null) await this.#lookUpAll();
    await this.#repeatIfDue(countsOf(queue));
  }

  async #repeatIfDue(counts) {
    const watch = this.#watch;
    const search = this.#search;
    const startMs = Date.now();
    if (watch === null || watch.counts === counts || startMs < watch.nextAtMs || search.isRunning || search.isStopped) return;
    watch.nextAtMs = Number.POSITIVE_INFINITY;
    if (await search.repeat()) watch.counts = counts;
    const nowMs = Date.now();
    watch.nextAtMs = nowMs + Math.max(PAUSE_PER_DURATION * (nowMs - startMs), PAUSE_PER_AGE * (nowMs - watch.sinceMs));
  }

  /** It replaces lookups that are in flight, whose responses may be from before an action. */
  async #lookUpAll() {
    const listed = [...this.#followed.values()];
    if (listed.length === 0) return;
    const lookups = mapLimited(listed, ({ ref }) => waitingOutLimits(() => findJobOrAbsence(this.#name, ref)));
    this.#lookups = lookups;
    const [{ value: jobs = [], reason = null }] = await Promise.allSettled([lookups]);
    if (this.#lookups !== lookups) return;
    this.#lookups = null;
    this.error = reason;
    for (const [at, job] of jobs.entries()) this.#show(listed[at], job);
    this.#search.announce();
  }

  #show(listed, job) {
    const isInState = job.state === this.#state;
    if (isInState) this.#search.put(job);
    else this.#search.remove([listed]);
    // Only a search can tell whether such a job, or the one that has taken its place, matches.
    const hasSuccessor = job.movedTo !== undefined || job.replacedBy !== undefined;
    const hasNewError = isInState && this.#dependsOnErrors && job.error !== listed.error;
    if (hasSuccessor || hasNewError) this.watch();
    if (job.state === "done" || job.state === "dead" || hasNewError) this.#followed.delete(listed.ref);
  }
}
