/** Looks for an id or a reference in one queue: among its unfinished jobs, then its kept jobs, and then its stream of finished jobs. */
import { isPicoError } from "../../../../lib/errors.ts";
import type { JobService } from "../../../../services/queues/definitions/queue-service.ts";
import { compileFinishedFilter } from "../../../../services/queues/finished/finished-filter.ts";
import { type FinishedJob, readFinishedJob } from "../../../../services/queues/finished/finished-job.ts";
import { hidesEndedJobErrors } from "../../../../services/streams/ended-job-errors.ts";
import { formatRef, refPrefixOf } from "../../../../wire/jobs.ts";
import type { Document } from "../../../../wire/schemas/parts.ts";
import type { JobLookup } from "../../../../wire/schemas/queues.ts";
import { type AnyCall, queuesOf } from "./queues.ts";

export type Lookup = Document<typeof JobLookup>;
type LocatedJob = NonNullable<Lookup["job"]>;

/** How long one stream of finished jobs is searched. The queue's own search goes further. */
const STREAM_SEARCH_MS = 2000;
/** A search reads forwards. So a long stream is searched in periods, from the latest back, each this many times as long as the last. */
const PERIOD_GROWTH = 8;
const FIRST_PERIOD_MS = 60_000;
const MATCHES_PER_PAGE = 100;

/** The finished jobs come last, so that a job that ends meanwhile is not missed. */
export async function lookUpId(call: AnyCall, queue: string, id: string): Promise<Lookup> {
  const jobs = queuesOf(call).jobs(queue);
  const origin = (await jobs.findById(id)) ?? (await jobs.findKeptById(id))?.origin;
  const job = origin === undefined ? null : await locate(jobs, queue, formatRef(refPrefixOf(queue), origin));
  if (job !== null) return { job };
  return searchFinishedJobs(call, queue, { id });
}

/** The record of a finished job can outlast all that its queue knows of it. */
export async function lookUpRef(call: AnyCall, queue: string, ref: string): Promise<Lookup> {
  const job = await locate(queuesOf(call).jobs(queue), queue, ref);
  return job === null ? searchFinishedJobs(call, queue, { ref }) : { job };
}

/** Returns null if the queue has no such job. */
async function locate(jobs: JobService, queue: string, ref: string): Promise<LocatedJob | null> {
  try {
    const job = await jobs.find(ref);
    if (job.state !== "done") return { ref, state: job.state };
    if (job.movedTo !== undefined) return await locate(jobs, queue, formatRef(refPrefixOf(queue), job.movedTo.origin));
    const outcome = job.takenBy === undefined ? (job.ended ?? (await jobs.findKept(ref)))?.outcome : "taken";
    return { ref, state: "done", ...(outcome !== undefined && { outcome }) };
  } catch (error) {
    if (!isPicoError(error, "not_found") || error.details.subcode === "no_queue") throw error;
    return error.details.subcode === "job_in_doubt" ? { ref, state: "done", isInDoubt: true } : null;
  }
}

type Wanted = { readonly id?: string; readonly ref?: string };

async function searchFinishedJobs(call: AnyCall, queue: string, wanted: Wanted): Promise<Lookup> {
  const { finishedJobs } = (await queuesOf(call).info(queue)).settings;
  if (!finishedJobs) return { hasOnlyKeptJobs: true };
  call.exchange.grant?.require("view", finishedJobs);
  const { latest, problem } = await findLatestEnding(call, queue, finishedJobs, wanted);
  if (latest === undefined) return problem === undefined ? {} : { problem };
  const { ref, outcome } = latest;
  // A discard adds no record to that of the death, so only the queue knows of it.
  const now = outcome === "dead" ? await locate(queuesOf(call).jobs(queue), queue, ref) : null;
  if (now !== null && now.state !== "done") return { job: now };
  return { job: { ref: now?.ref ?? ref, state: "done", outcome: now?.outcome ?? outcome } };
}

async function findLatestEnding(
  { context, exchange: { grant, request } }: AnyCall,
  queue: string,
  stream: string,
  { id, ref }: Wanted,
): Promise<{ readonly latest?: FinishedJob; readonly problem?: string }> {
  const { clock, search } = context;
  const filter = compileFinishedFilter(refPrefixOf(queue), { id, header: [], where: [] });
  const condition = ref === undefined ? '.outcome != "duplicate"' : `.ref = ${JSON.stringify(ref)}`;
  const terms = { ...filter.terms, where: [...filter.terms.where, condition], isOfJobs: true };
  const fixed = { terms, segmentId: undefined, matchesMax: MATCHES_PER_PAGE, hidesErrors: hidesEndedJobErrors(grant, stream) };
  const deadlineMs = clock.monotonicMs() + STREAM_SEARCH_MS;
  let latest: FinishedJob | undefined;
  let hasOmissions = false;

  /** Returns whether it has reached the end of the period. It reads at least one page. */
  const searchPeriod = async (sinceMs: number | null, untilMs: number | null, stopAtMs: number): Promise<boolean> => {
    let cursor: string | undefined;
    do {
      const { matches, progress } = await search.find(stream, { ...fixed, sinceMs, untilMs, cursor }, grant?.account, request.signal);
      for (const job of matches.map(({ record }) => readFinishedJob(record)).filter(filter.isMatch)) {
        if (job.endedAtMs >= (latest?.endedAtMs ?? 0)) latest = job;
      }
      hasOmissions ||= progress.omissions.length > 0;
      cursor = progress.next ?? undefined;
    } while (cursor !== undefined && clock.monotonicMs() < stopAtMs);
    return cursor === undefined;
  };

  try {
    // Most streams take a single page.
    let isDone = await searchPeriod(null, null, 0);
    let untilMs: number | null = null;
    for (let periodMs = FIRST_PERIOD_MS; !isDone; periodMs *= PERIOD_GROWTH) {
      const sinceMs = Math.max(0, Math.floor(clock.nowMs()) - periodMs);
      if (!(await searchPeriod(sinceMs, untilMs, deadlineMs)) || (sinceMs > 0 && clock.monotonicMs() >= deadlineMs)) break;
      isDone = sinceMs === 0 || (latest?.endedAtMs ?? 0) >= sinceMs;
      untilMs = sinceMs;
    }
    if (latest !== undefined) return { latest };
    if (!isDone) return { problem: "it has too many finished jobs to search them all here; use the queue's own search" };
    return hasOmissions ? { problem: "some of its finished jobs could not be read" } : {};
  } catch (error) {
    // If the stream is deleted, the queue creates it again with the next ending.
    if (isPicoError(error, "not_found")) return {};
    throw error;
  }
}
