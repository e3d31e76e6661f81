/** A topic's state, refreshed on each poll of the node feed. The Live tail and Append tabs use it as they use a stream's. */
import { errorMessage, RequestError } from "../requests.js";
import { headOfStream } from "../streams-api.js";
import { readLayoutWithHotKeys } from "./api.js";

export class TopicFeed {
  noun = "topic";
  /** Both are null until the first response. */
  head = null;
  layout = null;
  /** The error from the last refresh, if it failed. */
  problem = null;
  totals = {};
  /** As `pages/record-counts.js` describes it. Null until the node has counted, and after it has failed to. */
  count = null;
  /** Set by the page, which polls `totals` and `count`. */
  refreshTotals = async () => {};
  #signal;
  #onReplaced;
  #listeners = new Set();
  #known = Promise.withResolvers();
  #startedCount = 0;
  #appliedCount = 0;
  #inFlightCount = 0;

  /** Calls `onReplaced` if the topic was deleted, or its name now belongs to another topic or a stream. */
  constructor(name, signal, onReplaced) {
    this.name = name;
    this.#signal = signal;
    this.#onReplaced = onReplaced;
  }

  /** Waits for the first response, then returns the latest head. */
  async waitForHead() {
    await this.#known.promise;
    return this.head;
  }

  /** A sealed segment is removed once all its records are trimmed. A segment that is newer than the layout is missing from it too. */
  isTrimmed({ segment, seq }) {
    const { segments, omittedSegments } = this.layout;
    const found = segments.find(({ id }) => id === segment);
    return found === undefined ? omittedSegments === 0 && segments.some(({ id }) => id > segment) : seq < found.startSeq;
  }

  listen(listener, signal) {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  async refresh() {
    if (this.#inFlightCount === 0 && !document.hidden) await this.#read();
  }

  /** Refreshes after a user action, which a request that is already in flight may have missed. */
  refreshAll() {
    void this.refreshTotals();
    return this.#read();
  }

  async #read() {
    const signal = this.#signal;
    const number = ++this.#startedCount;
    this.#inFlightCount += 1;
    const [result] = await Promise.allSettled([
      Promise.all([headOfStream(this.name, null, signal), readLayoutWithHotKeys(this.name, signal)]),
    ]);
    this.#inFlightCount -= 1;
    if (signal.aborted || number < this.#appliedCount) return;
    this.#appliedCount = number;
    if (this.#isReplaced(result)) return this.#onReplaced();
    if (result.status === "fulfilled") {
      [this.head, this.layout] = result.value;
      this.#known.resolve();
    }
    this.problem = result.status === "fulfilled" ? null : errorMessage(result.reason);
    this.notify();
  }

  notify() {
    for (const listener of this.#listeners) listener();
  }

  #isReplaced({ status, value, reason }) {
    if (status === "rejected") return reason instanceof RequestError && reason.status === 404;
    const [, { kind, id }] = value;
    return kind === "stream" || (this.layout !== null && id !== this.layout.id);
  }
}
