/**
 * Looks for a job's id in many queues. Asking a queue brings it into a node's memory, so this asks them in batches, the likeliest first.
 * One that has had no job may still have the finished jobs of a deleted queue of its name, and is asked only if no other has the id.
 */
import { formatNumberOf } from "../../format.js";
import { mapLimited } from "../../map-limited.js";
import { listAll } from "../../pages/list-all.js";
import { errorMessage, RequestError, waitingOutLimits } from "../../requests.js";
import { throttled } from "../../throttle.js";
import { describeQueue, findJobOrAbsence, listQueues, lookUpId } from "../api.js";
import { loadNameResolver, parseRef, refPrefixOf } from "../refs.js";
import { FinishedScan } from "../search/finished-scan.js";
import { equals } from "../search/query.js";
import { RecordScan } from "../search/record-scan.js";

/** The steps through finished jobs grow, and this many reach back some 40,000 jobs. The queue's own tab searches further. */
const FINISHED_STEPS_MAX = 6;
/** A node asks for so long a wait if an operator must act, as during an upgrade. That concerns all queues. */
const LONG_WAIT_SECONDS = 60;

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
    const result = await waitingOutLimits(() => searchQueue(queue, this.id, signal)).catch(toGap);
    signal.throwIfAborted();
    this.pending.delete(queue);
    if (result.gap === undefined) this.searchedCount += 1;
    else if (!this.gaps.some((gap) => gap.queue === queue)) this.gaps.push({ queue, reason: result.gap });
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

/** Throws an error that every other queue would repeat. */
function toGap(error) {
  const needsOperator = error instanceof RequestError && error.status === 503 && error.headers.get("retry-after") >= LONG_WAIT_SECONDS;
  if (needsOperator) throw error;
  return { gap: errorMessage(error) };
}

/** Returns `{ match?, gap?, isForgetful? }`. The finished jobs come last, so that a job that ends meanwhile is not missed. */
async function searchQueue(queue, id, signal) {
  const { ref, finishedJobs: stream = null } = await lookUpId(queue, id, signal);
  const match = ref === null ? null : await findMatch(queue, ref, signal);
  if (match !== null) return { match: { ...match, isInTab: match.state !== "done" || (stream !== null && !match.isInDoubt) } };
  if (stream === null) return { isForgetful: true };
  return searchFinished(new FinishedScan({ stream, queue, filter: { where: equals("id", id) } }), signal);
}

/** Returns `{ match?, gap? }`. The record of a finished job can outlast all that its queue knows of it. */
async function searchReference(queue, ref, signal) {
  const match = await findMatch(queue, ref, signal);
  if (match !== null) return { match };
  const stream = (await describeQueue(queue, signal))?.finishedJobs;
  if (!stream) return {};
  const { sentAtMs } = parseRef(ref);
  return searchFinished(new RecordScan({ stream, queue, ref, sinceMs: sentAtMs, likelyEndMs: sentAtMs }), signal);
}

/** Returns null if the queue has no such job. */
async function findMatch(queue, ref, signal) {
  const { state, outcome, absence } = await findJobOrAbsence(queue, ref, signal);
  return absence === "not found" ? null : { ref, state, outcome, isInDoubt: absence === "in doubt" };
}

async function searchFinished(scan, signal) {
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
