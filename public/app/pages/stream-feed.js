/** The state of a stream, or of one segment of a topic, refreshed on each poll of the node feed. */
import { errorMessage, isDenied, RequestError } from "../requests.js";
import { headOfStream, inspectStream } from "../streams-api.js";

/** An inspection may read the object store, so a page makes one only on every third poll. */
const INSPECT_EVERY = 3;

export class StreamFeed {
  /** Null until the first response. */
  head = null;
  inspection = null;
  totals = null;
  /** As `record-counts.js` describes it. Null until the node has counted, and after it has failed to. */
  count = null;
  /** True if the node reported that the stream does not exist. */
  isMissing = false;
  /** The errors from the last HEAD request and the last inspection, if they failed. */
  problem = null;
  inspectionProblem = null;
  /** Which of those two fields report a missing permission. Their requests are not repeated. */
  denied = new Set();
  onChange = () => {};
  /** Set by the page, which polls `totals` and `count`. */
  refreshTotals = async () => {};
  /** Called when the stream was recreated. `head` already describes the new stream. */
  onRecreated = () => {};
  /** The stream id from the last inspection that found the stream. */
  #streamId = null;
  #listeners = new Set();
  /** Polls to skip before the next inspection. */
  #pollsToSkip = 0;
  /** The requests in flight, by the field for their error. */
  #inFlight = new Map();
  #abort = new AbortController();
  #known = Promise.withResolvers();
  #onTopic;

  constructor(name, segment, onTopic) {
    this.name = name;
    this.segment = segment;
    this.#onTopic = onTopic;
  }

  /** What the page shows. */
  get noun() {
    if (this.segment === null) return "stream";
    return this.head?.isPartition ? "partition" : "segment";
  }

  /** Waits for the first HEAD response, then returns the latest one. */
  async waitForHead() {
    await this.#known.promise;
    return this.head;
  }

  isTrimmed({ seq }) {
    return seq < this.head.startOffset;
  }

  listen(listener, signal) {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  stop() {
    this.#abort.abort();
  }

  /** Requests the head and the inspection independently, because either may fail or hang alone. */
  async refresh() {
    const requests = [this.#request("problem", (signal) => this.#readHead(signal))];
    // Only the head tells whether this is a whole topic, which cannot be inspected.
    if (this.head === null) await requests[0];
    if (this.head === null && this.problem === null) return;
    if (this.#pollsToSkip > 0) this.#pollsToSkip -= 1;
    else requests.push(this.#request("inspectionProblem", (signal) => this.#inspect(signal)));
    await Promise.all(requests);
  }

  /** Runs `read` unless it is already in flight. Stores its error in the field named by `problem`. */
  async #request(problem, read) {
    const { signal } = this.#abort;
    if (this.#inFlight.has(problem) || this.denied.has(problem) || document.hidden || signal.aborted) return;
    const reading = read(signal);
    this.#inFlight.set(problem, reading);
    try {
      await reading;
      this[problem] = null;
    } catch (error) {
      this[problem] = errorMessage(error);
      if (isDenied(error)) this.denied.add(problem);
    }
    this.#inFlight.delete(problem);
    if (!signal.aborted) this.notify();
  }

  notify() {
    this.onChange();
    for (const listener of this.#listeners) listener();
  }

  async #readHead(signal) {
    try {
      const head = await headOfStream(this.name, this.segment, signal);
      if (head.topicKind !== null && !signal.aborted) return this.#onTopic(head);
      this.head = head;
      this.isMissing = false;
      this.#known.resolve();
    } catch (error) {
      // A removed segment gets 410, and a segment of a plain stream 400.
      const statuses = this.segment === null ? [404] : [400, 404, 410];
      this.isMissing = error instanceof RequestError && statuses.includes(error.status);
      // A stream recreated under this name would be a different stream.
      if (this.isMissing) {
        this.inspection = null;
        this.#pollsToSkip = 0;
      }
      throw error;
    }
  }

  async #inspect(signal) {
    this.#pollsToSkip = INSPECT_EVERY - 1;
    this.inspection = await inspectStream(this.name, this.segment, signal);
    const streamId = this.inspection?.streamId ?? this.#streamId;
    const isRecreated = this.#streamId !== null && streamId !== this.#streamId;
    // The head may have been read before the stream was recreated.
    if (isRecreated) await this.#readHead(signal);
    this.#streamId = streamId;
    if (isRecreated && !signal.aborted) this.onRecreated();
  }

  /** Refreshes both the head and the inspection, after a user action, which a request that is already in flight may have missed. */
  async refreshAll() {
    await Promise.allSettled([this.#inFlight.get("problem")]);
    this.#pollsToSkip = 0;
    void this.refreshTotals();
    await this.refresh();
  }
}
