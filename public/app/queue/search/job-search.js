/**
 * One search in one tab, and its matches. It runs only when the user asks, because it may read a whole backlog from the bucket.
 *
 * It drives a *scan*, whose `next(signal)` returns further matches, and may be called again after it has failed. A scan reports its
 * progress so far in `isDone`, `scanned`, `total` and `omissions`. One whose matches are small may have a `matchesMax` of its own.
 * A search can be repeated if its scan has `again()`, which returns a new scan for the same jobs.
 */

const MATCHES_MAX = 10_000;
const CHARACTERS_MAX = 64_000_000;

export class JobSearch {
  jobs = [];
  error = null;
  /** Whether the user has stopped it. */
  isStopped = false;
  startedAtMs = Date.now();
  scan;
  #onChange;
  #visibility;
  #characters = 0;
  #running = null;
  #goal = null;
  #stepCount = 0;
  /** The search that `repeat` runs, or null. */
  #repetition = null;

  /** With a `Visibility`, it begins no step while that is hidden, and goes on towards the same goal afterwards. */
  constructor(scan, onChange, visibility = null) {
    this.scan = scan;
    this.#onChange = onChange;
    this.#visibility = visibility;
  }

  get isRunning() {
    return this.#running !== null;
  }

  /** Whether it holds as many matches as a page should keep in memory. */
  get isFull() {
    return this.jobs.length >= (this.scan.matchesMax ?? MATCHES_MAX) || this.#characters >= CHARACTERS_MAX;
  }

  /** Goes on until it has this many matches, or has made this many more steps. If it is running, this only changes that goal. */
  async run({ matches = Number.POSITIVE_INFINITY, steps = Number.POSITIVE_INFINITY } = {}) {
    this.#goal = { matches, steps };
    this.isStopped = false;
    if (this.isRunning) return;
    this.#repetition?.stop();
    this.#running = new AbortController();
    this.error = null;
    const { signal } = this.#running;
    try {
      while (!this.scan.isDone && !this.isFull && this.jobs.length < this.#goal.matches && this.#goal.steps > 0) {
        if (this.#visibility?.isHidden) {
          await this.#visibility.untilShown();
          signal.throwIfAborted();
          continue;
        }
        this.#goal.steps -= 1;
        this.#onChange();
        const found = await this.scan.next(signal);
        this.#stepCount += 1;
        this.jobs = this.jobs.concat(found);
        for (const job of found) this.#characters += JSON.stringify(job).length;
      }
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.#running = null;
    this.#onChange();
  }

  /** Lets the current step finish. */
  pause() {
    if (this.isRunning) this.#goal.steps = 0;
  }

  stop() {
    this.isStopped = true;
    this.#running?.abort();
    this.#repetition?.stop();
  }

  /** Searches again, as far as before. The old matches stay until that is complete. Returns whether it has replaced them. */
  async repeat() {
    const repetition = new JobSearch(this.scan.again(), () => {}, this.#visibility);
    this.#repetition = repetition;
    await repetition.run(this.scan.isDone ? {} : { steps: this.#stepCount });
    if (repetition.isStopped) return false;
    this.#repetition = null;
    this.error = repetition.error;
    if (this.error === null) {
      this.jobs = repetition.jobs;
      this.scan = repetition.scan;
      this.startedAtMs = repetition.startedAtMs;
      this.#characters = repetition.#characters;
    }
    this.#onChange();
    return this.error === null;
  }

  /** Drops matches. Call `announce` after this and after `put`. */
  remove(jobs) {
    const refs = new Set(jobs.map(({ ref }) => ref));
    if (this.jobs.some(({ ref }) => refs.has(ref))) this.#setJobs(this.jobs.filter(({ ref }) => !refs.has(ref)));
  }

  /** Adds a match in its place, or replaces it. */
  put(job) {
    // The first step is yet to find it.
    if (this.#stepCount === 0) return;
    const oldAt = this.jobs.findIndex(({ ref }) => ref === job.ref);
    if (oldAt >= 0 && this.jobs[oldAt].deadAt === job.deadAt) {
      this.jobs = this.jobs.with(oldAt, job);
      return;
    }
    const others = this.jobs.filter(({ ref }) => ref !== job.ref);
    const comesAfter = (other) => (this.scan.isNewestFirst ? other.deadAt <= job.deadAt : other.timestamp > job.timestamp);
    const at = others.findIndex(comesAfter);
    this.#setJobs(others.toSpliced(at < 0 ? others.length : at, 0, job));
  }

  announce() {
    this.#onChange();
  }

  /** A repetition may have passed these jobs before they changed. */
  #setJobs(jobs) {
    this.jobs = jobs;
    this.#repetition?.stop();
  }
}
