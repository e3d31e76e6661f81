/**
 * Scans a stream or topic of finished jobs, latest first. The nodes search only forwards, one partition after another. So this searches
 * one *window* of time after another, from the tail back, and sorts the matches of each. Windows adjoin, so no record is missed or repeated.
 */
import { RequestError, waitingOutLimits } from "../../requests.js";
import { searchPage } from "../../search/api.js";
import { timeParameter } from "../../streams-api.js";
import { readTopic } from "../../topic/api.js";
import { loadNameResolver } from "../refs.js";
import { isAccidentalMatch, toFinishedJob } from "./finished-record.js";
import { equals } from "./query.js";

/** The size of a window is approximate, because records with the same timestamp stay together. */
const WINDOW_RECORDS_MIN = 32;
const WINDOW_RECORDS_MAX = 131_072;
const WIDENING = 4;
/** One batch gets a slightly different timestamp in each partition. A window starts this much earlier, so that it sorts the whole batch. */
const BATCH_SPREAD_MS = 100;
/** A window with more matches is given up for a smaller one. */
const WINDOW_MATCHES_MAX = 5000;
const WINDOW_CHARACTERS_MAX = 16_000_000;

/** A scan as `JobSearch` describes it. */
export class FinishedScan {
  isDone = false;
  scanned = 0;
  total = null;
  #options;
  #where = null;
  #omissions = new Map();
  /** The records from this time on have been searched. */
  #untilMs = null;
  /** About how many records lie between that time and the tail. */
  #depth = 0;
  #windowRecords = WINDOW_RECORDS_MIN;
  #window = null;

  /** `filter` has the parameters of a search. Records before `sinceMs` are left out. */
  constructor({ stream, queue, filter, sinceMs = 0 }) {
    this.#options = { stream, queue, filter, sinceMs };
  }

  get omissions() {
    return Array.from(this.#omissions, ([reason, count]) => ({ reason, count }));
  }

  async next(signal) {
    try {
      this.#where ??= await this.#conditions(signal);
      this.total ??= await this.#countSince(this.#options.sinceMs, signal);
      this.#window ??= await this.#openWindow(signal);
      return this.#window === null ? [] : await this.#searchWindow(this.#window, signal);
    } catch (error) {
      // If the stream is deleted, the queue creates it again with the next end.
      if (!(error instanceof RequestError) || error.status !== 404) throw error;
      this.isDone = true;
      return [];
    }
  }

  /** Several queues may share the stream. */
  async #conditions(signal) {
    const { queue, filter } = this.#options;
    const storedNameOf = await loadNameResolver(signal);
    return [equals("queue", storedNameOf(queue)), filter.where].flat();
  }

  async #countSince(sinceMs, signal) {
    return (await searchPage(this.#options.stream, { since: timeParameter(sinceMs), count: 1 }, signal)).total;
  }

  /** Returns null if appends or a trim have made the counts wrong. It corrects them for the next call. */
  async #openWindow(signal) {
    const { stream, sinceMs } = this.#options;
    const empty = { cursor: "", matches: [], characters: 0, scannedBefore: this.scanned };
    const last = this.#depth + this.#windowRecords;
    if (last >= this.total) return { ...empty, sinceMs };
    const { records } = await waitingOutLimits(() => readTopic({ name: stream, start: { last }, count: 1, signal }));
    const startMs = Math.max(sinceMs, (records[0]?.timestamp ?? 0) - BATCH_SPREAD_MS);
    if (this.#untilMs === null || startMs < this.#untilMs) return { ...empty, sinceMs: startMs };
    this.total = await this.#countSince(sinceMs, signal);
    this.#depth = Math.max(last, await this.#countSince(this.#untilMs, signal));
    // Otherwise a small window could never catch up with a busy stream.
    this.#widen();
    return null;
  }

  async #searchWindow(window, signal) {
    const { stream, filter } = this.#options;
    const range = { since: timeParameter(window.sinceMs), until: this.#untilMs && timeParameter(this.#untilMs) };
    const page = await searchPage(stream, { ...filter, of: "jobs", where: this.#where, ...range, cursor: window.cursor }, signal);
    for (const record of page.records) {
      const job = toFinishedJob(record, stream);
      if (job === null || (filter.text && isAccidentalMatch(record, filter.text))) continue;
      window.matches.push({ job, appendedAtMs: record.timestamp });
      window.characters += record.body.length;
    }
    window.cursor = page.next;
    this.scanned = window.scannedBefore + page.searched;
    if (page.next === null) return this.#closeWindow(window, page);
    const isOverfull = window.matches.length > WINDOW_MATCHES_MAX || window.characters > WINDOW_CHARACTERS_MAX;
    if (isOverfull && this.#windowRecords > WINDOW_RECORDS_MIN) {
      this.#windowRecords = WINDOW_RECORDS_MIN;
      this.scanned = window.scannedBefore;
      this.#window = null;
    }
    return [];
  }

  #widen() {
    this.#windowRecords = Math.min(WINDOW_RECORDS_MAX, this.#windowRecords * WIDENING);
  }

  #closeWindow({ sinceMs, matches }, { searched, omissions = [] }) {
    for (const { reason, count } of omissions) this.#omissions.set(reason, (this.#omissions.get(reason) ?? 0) + count);
    if (matches.length * WIDENING < WINDOW_MATCHES_MAX) this.#widen();
    this.isDone = sinceMs === this.#options.sinceMs;
    this.#untilMs = sinceMs;
    this.#depth += searched;
    this.#window = null;
    matches.sort((left, right) => left.job.endedAt - right.job.endedAt || left.appendedAtMs - right.appendedAtMs);
    return matches.reverse().map(({ job }) => job);
  }
}
