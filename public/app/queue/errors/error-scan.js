/** Scans a queue's dead letters for their errors, newest first. It keeps only what a group and a redrive need, so it can hold many. */
import { waitingOutLimits } from "../../requests.js";
import { listJobs } from "../api.js";
import { summarizeError, takenMessagesNoteOf } from "./summary.js";

const PAGE_LETTERS = 1000;

/** A scan as `JobSearch` describes it. */
export class ErrorScan {
  isDone = false;
  scanned = 0;
  total;
  omissions = [];
  isNewestFirst = true;
  /** A queue changes no more letters one by one. */
  matchesMax = 100_000;
  pageCount = 0;
  #queue;
  #cursor = "";

  constructor({ queue, total }) {
    this.#queue = queue;
    this.total = total;
  }

  again() {
    return new ErrorScan({ queue: this.#queue, total: this.total });
  }

  async next(signal) {
    const request = { state: "dead", order: "newest", brief: true, cursor: this.#cursor, limit: PAGE_LETTERS, signal };
    const { messages, next } = await waitingOutLimits(() => listJobs(this.#queue, request));
    this.#cursor = next;
    this.isDone = next === undefined;
    this.scanned += messages.length;
    this.pageCount += 1;
    return messages.map(({ error = "", ...letter }) => ({
      ...letter,
      // A part of a string would keep all of it in memory.
      error: structuredClone(`${summarizeError(error)}\n${takenMessagesNoteOf({ error })}`.trimEnd()),
      isBrief: true,
    }));
  }
}
