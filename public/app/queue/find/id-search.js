/**
 * Looks for a job's id in many queues. Asking a queue brings it into a node's memory, so this skips those that have never had a job, and
 * asks the others in batches, the likeliest first.
 */
import { formatNumberOf } from "../../format.js";
import { mapLimited } from "../../map-limited.js";
import { listAll } from "../../pages/list-all.js";
import { errorMessage, waitingOutLimits } from "../../requests.js";
import { throttled } from "../../throttle.js";
import { findJobOrAbsence, listQueues, lookUpId } from "../api.js";
import { loadNameResolver, parseRef, refPrefixOf } from "../refs.js";
import { FinishedScan } from "../search/finished-scan.js";
import { equals } from "../search/query.js";

/** The steps through finished jobs grow, and this many reach back some 40,000 jobs. The queue's own tab searches further. */
const FINISHED_STEPS_MAX = 6;

export class IdSearch {
  /** `{ queue, state, outcome, ref, isInTab }`. `isInTab` is false for a finished job that only its own page can show. */
  matches = [];
  /** `{ queue, reason }` for each queue that could not be searched, or only in part. */
  gaps = [];
  /** The queues that have yet to be asked, or null until they are listed. */
  pending = null;
  searchedCount = 0;
  neverUsedCount = 0;
  /** How many of the searched queues keep no finished jobs. */
  forgetfulCount = 0;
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
      await mapLimited([...this.pending].slice(0, count), (queue) => this.#search(queue, signal));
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
    const used = rows.filter(({ stored }) => stored === null || stored.records > 0 || stored.lastWriteAtMs !== null);
    this.isCut = isCut;
    this.neverUsedCount = rows.length - used.length;
    // An id can have the form of a reference, so only one that is found ends the search.
    this.pending = new Set(this.matches.length > 0 ? [] : used.sort(byLikelihood).map(({ item }) => item));
  }

  async #findAsReference(rows, signal) {
    const prefix = parseRef(this.id)?.prefix;
    if (prefix === undefined) return;
    const storedNameOf = await loadNameResolver(signal);
    const queue = rows.find(({ item }) => refPrefixOf(storedNameOf(item)) === prefix)?.item;
    if (queue === undefined) return;
    const { state, outcome } = await findJobOrAbsence(queue, this.id, signal);
    this.matches.push({ queue, state, outcome, ref: this.id, isInTab: false });
  }

  async #search(queue, signal) {
    const result = await waitingOutLimits(() => searchQueue(queue, this.id, signal)).catch((error) => ({ gap: errorMessage(error) }));
    signal.throwIfAborted();
    this.pending.delete(queue);
    if (result.gap === undefined) this.searchedCount += 1;
    else this.gaps.push({ queue, reason: result.gap });
    if (result.match !== undefined) this.matches.push({ queue, ...result.match });
    if (result.isForgetful) this.forgetfulCount += 1;
    this.#onProgress();
  }
}

/** The queues that may hold jobs come first, and then those that were used last. */
function byLikelihood({ stored: left }, { stored: right }) {
  const mayHoldJobs = (stored) => Number(stored?.records !== 0);
  return mayHoldJobs(right) - mayHoldJobs(left) || (right?.lastWriteAtMs ?? 0) - (left?.lastWriteAtMs ?? 0);
}

/** Returns `{ match?, gap?, isForgetful? }`. The finished jobs come last, so that a job that ends meanwhile is not missed. */
async function searchQueue(queue, id, signal) {
  const { ref, finishedJobs: stream = null } = await lookUpId(queue, id, signal);
  const job = ref === null ? null : await findJobOrAbsence(queue, ref, signal);
  if (job !== null && job.state !== "done") return { match: { ref, state: job.state, isInTab: true } };
  if (job !== null) return { match: { ref, state: "done", outcome: job.outcome, isInTab: stream !== null } };
  return stream === null ? { isForgetful: true } : searchFinished(queue, stream, id, signal);
}

async function searchFinished(queue, stream, id, signal) {
  const scan = new FinishedScan({ stream, queue, filter: { where: equals("id", id) } });
  try {
    for (let step = 0; step < FINISHED_STEPS_MAX && !scan.isDone; step++) {
      const [job] = await scan.next(signal);
      if (job !== undefined) return { match: { ref: job.ref, state: "done", outcome: job.outcome, isInTab: true } };
    }
  } catch (error) {
    return { gap: `its finished jobs could not be read. ${errorMessage(error)}` };
  }
  if (!scan.isDone) return { gap: `only the latest ${formatNumberOf(scan.scanned, "finished job")} were searched` };
  return scan.omissions.length === 0 ? {} : { gap: "some of its finished jobs could not be read" };
}
