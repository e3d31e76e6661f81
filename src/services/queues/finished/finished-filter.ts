/** Applies the filters of jobs to a stream of finished jobs, where each job's body is a field of a larger record. Pure. */
import { runInline } from "../../../lib/async/work-queue.ts";
import { PicoError } from "../../../lib/errors.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { parseRef } from "../../../wire/jobs.ts";
import { compileTextSearch } from "../../search/byte-search.ts";
import type { Condition } from "../../search/condition.ts";
import { formatCondition, parseConditions } from "../../search/condition-parser.ts";
import type { FilterTerms } from "../../search/record-filter.ts";
import { type JobFilterTerms, rejectEmptyTerms } from "../definitions/filters/job-filter.ts";
import { searchedHeadersOf } from "../definitions/filters/searched-headers.ts";
import type { FinishedJob } from "./finished-job.ts";

export interface FinishedFilter {
  /** For the search of the stream, which finds every match and some other records. */
  readonly terms: FilterTerms;
  /** Tests what that search has found. */
  isMatch(job: FinishedJob): boolean;
}

/** Throws `bad_request` for filters that are invalid, or that cannot match. */
export function compileFinishedFilter(refPrefix: string, filters: JobFilterTerms): FinishedFilter {
  rejectEmptyTerms(filters);
  rejectDroppedHeaders(filters.header);
  const { id, outcome, where, ...others } = filters;
  const { text } = filters;
  // Several queues may share the stream. Its field `queue` has the stored name, which a token with an automatic prefix does not know.
  const ofJob = [`.ref ~ "${refPrefix}-"`];
  if (id !== undefined) ofJob.push(`.id = ${JSON.stringify(id)}`);
  if (outcome !== undefined) ofJob.push(`.outcome = ${JSON.stringify(outcome)}`);
  const hasText = compileTextSearch(text ?? "");
  return {
    terms: { ...others, where: [...ofJob, ...where.flatMap(parseConditions).map(toConditionOnBody)] },
    isMatch(job) {
      if (parseRef(job.ref)?.prefix !== refPrefix || (id !== undefined && job.id !== id)) return false;
      // The search also finds the text in the other fields, as it would find an order's number in a timestamp.
      return text === undefined || runInline(hasText({ ...job.record, searchedHeaders: searchedHeadersOf(job.record, job.error, text) }));
    },
  };
}

/** The error for a queue with neither kept jobs nor the setting `finishedJobs`. */
export function keepsNoFinishedJobs(queue: string, source: string): PicoError {
  const command = `pico queue set ${shellQuote(queue)}`;
  const keepSome = `to keep those with an id, steps or an output from now on, run ${command} --keep-finished 1d`;
  const keepAll = `to record all, run ${command} --finished-jobs ${shellQuote(`${source}/finished`)}`;
  const problem = `queue ${JSON.stringify(queue)} does not keep its finished jobs, so they cannot be filtered`;
  return new PicoError("not_found", `${problem}; ${keepSome}; ${keepAll}`);
}

function rejectDroppedHeaders(terms: readonly string[]): void {
  const dropped = terms.find((term) => term.startsWith("pico-"));
  if (dropped === undefined) return;
  const problem = `the filter for the header ${JSON.stringify(dropped)} cannot match, because a finished job keeps no pico-* headers`;
  throw new PicoError("bad_request", `${problem}; filter by id, or search the stream's fields with pico read --where`, { what: "header" });
}

function toConditionOnBody(condition: Condition): string {
  return formatCondition({ ...condition, steps: ["body", ...condition.steps] });
}
