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

  listen(listener, signal) {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  async refresh() {
    if (this.#inFlightCount === 0 && !document.hidden) await this.refreshAll();
  }

  /** Refreshes after a user action, which a request that is already in flight may have missed. */
  async refreshAll() {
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
    for (const listener of this.#listeners) listener();
  }

  #isReplaced({ status, value, reason }) {
    if (status === "rejected") return reason instanceof RequestError && reason.status === 404;
    const [, { kind, id }] = value;
    return kind === "stream" || (this.layout !== null && id !== this.layout.id);
  }
}
