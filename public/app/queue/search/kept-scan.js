/** Scans the finished jobs that a queue keeps, latest first. The node does the matching. */
import { waitingOutLimits } from "../../requests.js";
import { listKeptJobs } from "../api.js";

const PAGE_MATCHES = 1000;

/** A scan as `JobSearch` describes it. The number of kept jobs is not known in advance. */
export class KeptScan {
  isDone = false;
  scanned = 0;
  total = null;
  omissions = [];
  #queue;
  #filter;
  #cursor = "";

  constructor({ queue, filter }) {
    this.#queue = queue;
    this.#filter = filter;
  }

  async next(signal) {
    const request = { filter: this.#filter, cursor: this.#cursor, limit: PAGE_MATCHES, signal };
    const page = await waitingOutLimits(() => listKeptJobs(this.#queue, request));
    this.#cursor = page.next;
    this.isDone = page.next === undefined;
    this.scanned = page.scanned;
    this.omissions = page.omissions;
    return page.messages;
  }
}
