/**
 * Finds the latest record of one finished job or, with `diedAtMs`, that of one death. For an old job, it first searches the hour in which
 * the job has probably ended, because a scan from the tail would read everything since.
 */
import { RequestError } from "../../requests.js";
import { searchPage } from "../../search/api.js";
import { timeParameter } from "../../streams-api.js";
import { toFinishedJob } from "./finished-record.js";
import { FinishedScan } from "./finished-scan.js";
import { equals } from "./query.js";

/** The queue and its finished jobs may be on nodes whose clocks differ. */
const CLOCK_SKEW_MS = 60_000;
const LIKELY_SPAN_MS = 3_600_000;

export class RecordScan extends FinishedScan {
  #stream;
  #wantsDeath;
  /** The next request for that hour, or null if there is none. */
  #request = null;

  constructor({ stream, queue, ref, sinceMs, likelyEndMs, diedAtMs }) {
    const wantsDeath = diedAtMs !== undefined;
    const where = [equals("ref", ref), ...(wantsDeath ? [equals("endedAtMs", diedAtMs), equals("outcome", "dead")] : [])];
    super({ stream, queue, filter: { where }, sinceMs: sinceMs - CLOCK_SKEW_MS });
    this.#stream = stream;
    this.#wantsDeath = wantsDeath;
    const untilMs = likelyEndMs + LIKELY_SPAN_MS;
    if (untilMs < Date.now()) this.#request = { where, since: timeParameter(likelyEndMs - CLOCK_SKEW_MS), until: timeParameter(untilMs) };
  }

  async next(signal) {
    if (this.#request === null) return super.next(signal);
    try {
      const { records, next } = await searchPage(this.#stream, this.#request, signal);
      this.#request = next === null ? null : { ...this.#request, cursor: next };
      const jobs = records.map((record) => toFinishedJob(record, this.#stream));
      // A dead job may have been redriven, and have a later record.
      return jobs.filter((job) => job !== null && (this.#wantsDeath || job.outcome !== "dead"));
    } catch (error) {
      if (!(error instanceof RequestError) || error.status !== 404) throw error;
      this.isDone = true;
      return [];
    }
  }
}

/** Returns a scan for the records of the copies that redrives have made of a dead job. Each has a reference of its own. */
export function scanCopies(stream, queue, { ref, firstRef = ref, endedAt }) {
  return new FinishedScan({ stream, queue, filter: { where: equals("firstRef", firstRef) }, sinceMs: endedAt - CLOCK_SKEW_MS });
}
