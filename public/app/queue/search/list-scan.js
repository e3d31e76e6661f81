/** Scans the jobs that a queue holds in one state: dead letters newest first, and other jobs oldest first. */
import { waitingOutLimits } from "../../requests.js";
import { listJobs } from "../api.js";

const PAGE_MATCHES = 1000;

/** A scan as `JobSearch` describes it. */
export class ListScan {
  isDone = false;
  scanned = 0;
  total;
  omissions = [];
  isNewestFirst;
  #queue;
  #filter;
  #request;

  constructor({ queue, state, filter, total }) {
    this.total = total;
    this.#queue = queue;
    this.#filter = filter;
    this.#request = { state, ...(Object.keys(filter).length > 0 && { filter }), limit: PAGE_MATCHES, cursor: "" };
    this.isNewestFirst = state === "dead";
    if (this.isNewestFirst) this.#request.order = "newest";
  }

  again() {
    return new ListScan({ queue: this.#queue, state: this.#request.state, filter: this.#filter, total: this.total });
  }

  async next(signal) {
    const page = await waitingOutLimits(() => listJobs(this.#queue, { ...this.#request, signal }));
    this.#request.cursor = page.next;
    this.isDone = page.next === undefined;
    this.scanned = page.scanned ?? this.scanned + page.messages.length;
    this.omissions = page.omissions ?? [];
    return page.messages;
  }
}
