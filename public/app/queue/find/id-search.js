/**
 * Looks for a job's id in many queues. Asking a queue brings it into a node's memory, so this asks them in batches, the likeliest first.
 * One that has had no job may still have the finished jobs of a deleted queue of its name, and is asked only if no other has the id.
 */
import { mapLimited } from "../../map-limited.js";
import { listAll } from "../../pages/list-all.js";
import { errorMessage, waitingOutLimits } from "../../requests.js";
import { throttled } from "../../throttle.js";
import { listQueues } from "../api.js";
import { loadNameResolver, parseRef, refPrefixOf } from "../refs.js";
import { searchQueue, searchReference } from "./queue-search.js";

export class IdSearch {
  /** `{ queue, state, outcome, ref, isInTab, isInDoubt }`. `isInTab` is false for a job that only its own page can show. */
  matches = [];
  /** `{ queue, reason }` for each queue that could not be searched, or only in part. */
  gaps = [];
  /** The queues that have yet to be asked, or null until they are listed. */
  pending = null;
  searchedCount = 0;
  /** The queues that have had no job, unless they have become pending. */
  unused = [];
  /** How many of the searched queues have no stream of finished jobs. */
  withoutStreamCount = 0;
  /** Whether the cluster has more queues than were listed. */
  isCut = false;
  error = null;
  #filter;
  #onChange;
  #onProgress;
  #running = null;

  /** `filter` has the `prefix` and the `search` that the queues' names must match. */
  constructor(id, filter, onChange) {
    this.id = id;
    this.#filter = filter;
    this.#onChange = onChange;
    this.#onProgress = throttled(onChange);
  }

  get isRunning() {
    return this.#running !== null;
  }

  /** Asks up to `count` more queues. */
  async run(count) {
    if (this.isRunning) return;
    this.#running = new AbortController();
    const { signal } = this.#running;
    this.error = null;
    this.#onChange();
    try {
      if (this.pending === null) await this.#listQueues(signal);
      const askedCount = await this.#searchPending(count, signal);
      if (this.pending.size === 0 && this.matches.length === 0) {
        this.pending = new Set(this.unused.splice(0));
        await this.#searchPending(count - askedCount, signal);
      }
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.#running = null;
    this.#onChange();
  }

  stop() {
    this.#running?.abort();
  }

  async #listQueues(signal) {
    const { rows, isCut } = await listAll((paging) => listQueues({ ...this.#filter, ...paging, stored: "all", signal }));
    await this.#findAsReference(rows, signal);
    const isUsed = ({ stored }) => stored === null || stored.records > 0 || stored.lastWriteAtMs !== null;
    const used = rows.filter(isUsed);
    this.isCut = isCut;
    this.unused = rows.filter((row) => !isUsed(row)).map(({ item }) => item);
    // An id can have the form of a reference, so only one that is found ends the search.
    this.pending = new Set(this.matches.length > 0 ? [] : used.sort(byLikelihood).map(({ item }) => item));
  }

  async #findAsReference(rows, signal) {
    const prefix = parseRef(this.id)?.prefix;
    if (prefix === undefined) return;
    const storedNameOf = await loadNameResolver(signal);
    const queue = rows.find(({ item }) => refPrefixOf(storedNameOf(item)) === prefix)?.item;
    if (queue === undefined) return;
    const { match, gap } = await searchReference(queue, this.id, signal);
    if (match !== undefined) this.matches.push({ queue, ...match, isInTab: false });
    if (gap !== undefined) this.gaps.push({ queue, reason: gap });
  }

  /** Returns how many queues it has asked. */
  async #searchPending(count, signal) {
    const queues = [...this.pending].slice(0, count);
    await mapLimited(queues, (queue) => this.#search(queue, signal));
    return queues.length;
  }

  async #search(queue, signal) {
    const result = await waitingOutLimits(() => searchQueue(queue, this.id, signal)).catch((error) => ({ gap: errorMessage(error) }));
    signal.throwIfAborted();
    this.pending.delete(queue);
    if (result.gap === undefined) this.searchedCount += 1;
    else if (!this.gaps.some((gap) => gap.queue === queue)) this.gaps.push({ queue, reason: result.gap });
    if (result.match !== undefined) this.matches.push({ queue, ...result.match });
    if (result.lacksStream) this.withoutStreamCount += 1;
    this.#onProgress();
  }
}

/** The queues that may hold jobs come first, and then those that were used last. */
function byLikelihood({ stored: left }, { stored: right }) {
  const mayHoldJobs = (stored) => Number(stored?.records !== 0);
  return mayHoldJobs(right) - mayHoldJobs(left) || (right?.lastWriteAtMs ?? 0) - (left?.lastWriteAtMs ?? 0);
}
