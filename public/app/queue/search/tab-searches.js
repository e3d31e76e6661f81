/** The searches of all tabs for one query. They outlast a change of tab and a look at a job, so that going back costs no request. */
import { FinishedScan } from "./finished-scan.js";
import { JobSearch } from "./job-search.js";
import { KeptScan } from "./kept-scan.js";
import { ListScan } from "./list-scan.js";
import { finishedFilterOf, keptFilterOf, listFilterOf, problemOf } from "./query.js";

/** How far a tab that is not shown is searched, for the count in its label. The steps through finished jobs start small. */
const PREVIEW_STEPS = { dead: 1, leased: 1, delayed: 1, ready: 1, done: 5 };
const PREVIEW_MATCHES = 25;
const EMPTY_SCAN = { isDone: true, scanned: 0, total: 0, omissions: [], again: () => EMPTY_SCAN };

export class TabSearches {
  query;
  stream;
  hasKeptJobs;
  #name;
  #onChange;
  #visibility;
  #byState = new Map();
  /** Changes whenever the searches are dropped, which ends a preview. */
  #generation = 0;

  /** `stream` has the queue's finished jobs, or is null. Without it, the kept jobs are searched. */
  constructor({ name, query, stream, hasKeptJobs, onChange, visibility }) {
    this.query = query;
    this.stream = stream;
    this.hasKeptJobs = hasKeptJobs;
    this.#name = name;
    this.#onChange = onChange;
    this.#visibility = visibility;
  }

  /** Whether a tab shows a search, and not the queue's own list. */
  covers(state) {
    if (state !== "done") return this.query !== "";
    return this.stream !== null || (this.hasKeptJobs && this.query !== "");
  }

  /** Returns undefined if the tab has not been searched. */
  get(state) {
    return this.#byState.get(state);
  }

  /** Returns the tab's search, which may be new. `counts` is the queue's description. */
  open(state, counts) {
    if (!this.#byState.has(state)) this.#byState.set(state, new JobSearch(this.#scanOf(state, counts), this.#onChange, this.#visibility));
    return this.#byState.get(state);
  }

  /** Searches the start of each tab that has not been searched, one at a time. */
  async preview(counts) {
    if (this.query === "") return;
    const generation = this.#generation;
    for (const [state, steps] of Object.entries(PREVIEW_STEPS)) {
      if (generation !== this.#generation) return;
      if (this.covers(state) && !this.#byState.has(state)) await this.open(state, counts).run({ steps, matches: PREVIEW_MATCHES });
    }
  }

  /** Stops and drops the searches, except that of `keptState`. */
  clear(keptState = null) {
    this.#generation += 1;
    for (const [state, search] of this.#byState) {
      if (state === keptState) continue;
      search.stop();
      this.#byState.delete(state);
    }
  }

  #scanOf(state, counts) {
    if (state === "done") return this.#scanOfFinished();
    const filter = listFilterOf(this.query, state);
    return filter === null ? EMPTY_SCAN : new ListScan({ queue: this.#name, state, filter, total: counts[state] });
  }

  #scanOfFinished() {
    const { query, stream } = this;
    const queue = this.#name;
    if (problemOf(query) !== null) return EMPTY_SCAN;
    if (stream === null) return new KeptScan({ queue, filter: keptFilterOf(query) });
    return new FinishedScan({ stream, queue, filter: finishedFilterOf(query) });
  }
}
