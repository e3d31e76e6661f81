/** Follows the node's search of many queues for a job's id, page by page. The first page has the likeliest queues, which later ones repeat. */
import { sendForJson, waitingOutLimits } from "../../requests.js";
import { encodeQuery } from "../../routes.js";
import { WRITE_TIMEOUT_MS } from "../../streams-api.js";

export class IdSearch {
  /** By queue, `{ job?, problem?, hasOnlyKeptJobs? }`. */
  lookups = new Map();
  /** Whether some queues have yet to be searched. */
  hasMore = true;
  isShortOfMemory = false;
  /** The queues that the node has left out, because they have never had a job. */
  unusedCount = 0;
  error = null;
  #cursor = "";
  #filter;
  #onChange;
  #running = null;

  /** `filter` has the `prefix` and the `search` that the queues' names must match. */
  constructor(id, filter, onChange) {
    this.id = id;
    this.#filter = filter;
    this.#onChange = onChange;
  }

  get isRunning() {
    return this.#running !== null;
  }

  /** `{ queue, ref, state, outcome?, isInDoubt? }` for each job that was found. */
  get matches() {
    return [...this.lookups].flatMap(([queue, { job }]) => (job === undefined ? [] : [{ queue, ...job }]));
  }

  /** `{ queue, problem }` for each queue that could not be searched, or only in part. */
  get gaps() {
    return [...this.lookups].flatMap(([queue, { problem }]) => (problem === undefined ? [] : [{ queue, problem }]));
  }

  /** Searches until the first match, or until the node is short of memory. A user who goes on in spite of either is not stopped again by it. */
  async run() {
    if (this.isRunning) return;
    this.#running = new AbortController();
    const { signal } = this.#running;
    const stopsAtMatch = this.matches.length === 0;
    const stopsForMemory = !this.isShortOfMemory;
    const mustStop = () => (stopsAtMatch && this.matches.length > 0) || (stopsForMemory && this.isShortOfMemory);
    this.error = null;
    this.#onChange();
    try {
      while (this.hasMore && !mustStop()) await this.#searchPage(signal);
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.#running = null;
    this.#onChange();
  }

  stop() {
    this.#running?.abort();
  }

  async #searchPage(signal) {
    const path = `/pico/_sys/queues${encodeQuery({ ...this.#filter, jobId: this.id, cursor: this.#cursor })}`;
    const { value } = await waitingOutLimits(() => sendForJson(path, { signal, timeoutMs: WRITE_TIMEOUT_MS }));
    const { items, lookups, next, isShortOfMemory = false, unusedCount = 0 } = value;
    if (lookups === undefined) throw new Error("a node of an earlier release has responded, which cannot search all queues");
    for (const [at, queue] of items.entries()) this.lookups.set(queue, lookups[at]);
    this.hasMore = next !== undefined;
    this.isShortOfMemory = isShortOfMemory;
    this.unusedCount = unusedCount;
    this.#cursor = next;
    this.#onChange();
  }
}
