/** Searches a queue's kept jobs, and gives the matches the form of those in a stream of finished jobs. */
import { type FetchPage, filterList } from "../../../../services/queues/definitions/filters/filtered-list.ts";
import { compileJobFilter, type FilteredJob, type JobFilterTerms } from "../../../../services/queues/definitions/filters/job-filter.ts";
import type { JobService, KeptJob, KeptListRequest } from "../../../../services/queues/definitions/queue-service.ts";
import { firstOriginOf, headerText, parentOf, sentIdOf, wantsOutput } from "../../../../services/queues/definitions/record-headers.ts";
import type { FinishedJob } from "../../../../services/queues/finished/finished-job.ts";
import { listOmissions, type Omission } from "../../../../services/search/omissions.ts";
import { formatRef, JOB_BATCH_MAX, priorityInHeaders, refPrefixOf, SQS_ID_HEADER } from "../../../../wire/jobs.ts";
import type { Call } from "../framework/call.ts";

const BODY_NOT_KEPT = "the body was not kept, because it was a payload or larger than 1 MiB";

export interface FinishedSearch {
  readonly terms: JobFilterTerms;
  readonly sinceMs: number | null;
  readonly order: KeptListRequest["order"];
  readonly limit: number;
  readonly cursor: string | undefined;
}

export interface FinishedPage {
  readonly jobs: readonly FinishedJob[];
  readonly next: string | null;
  /** The jobs or records that have been tested since the first page. */
  readonly scanned: number;
  readonly omissions: readonly Omission[];
}

interface Candidate extends FilteredJob {
  readonly kept: KeptJob;
}

export async function searchKeptJobs(
  { context, exchange }: Pick<Call<unknown>, "context" | "exchange">,
  queue: string,
  service: JobService,
  { terms, sinceMs, order, limit, cursor }: FinishedSearch,
): Promise<FinishedPage> {
  const { signal } = exchange.request;
  const filter = compileJobFilter(terms, context.search.decoderFor(await service.source()));
  const fetchPage: FetchPage<Candidate> = async (position, pageSize) => {
    const { jobs, next } = await service.listKept({ cursor: position, limit: pageSize, order, sinceMs: sinceMs ?? 0 });
    return { messages: jobs.map(toCandidate), next };
  };
  const page = await filterList(context, fetchPage, { filter, cursor: cursor || null, limit, account: exchange.grant?.account, signal });
  const matches = page.messages.map(({ kept }) => kept);
  const results = await readResults(service, matches);
  const jobs = matches.map((kept): FinishedJob => {
    const resultJson = results.get(kept);
    return { ...toFinishedJob(queue, kept), ...(resultJson === null ? { resultOmitted: true } : { resultJson }) };
  });
  return { jobs, next: page.next, scanned: page.scanned, omissions: listOmissions(page.omissions, { payload: BODY_NOT_KEPT }) };
}

/** A body that was not kept counts as a payload, so that a filter reports the job as skipped, and not as a mismatch. */
function toCandidate(kept: KeptJob): Candidate {
  const { record, segmentId, error = null, outcome, bodyOmitted } = kept;
  return { kept, record: bodyOmitted ? { ...record, isReference: true } : record, segmentId, error, outcome };
}

function toFinishedJob(queue: string, { origin, takenBy, record, ...ending }: KeptJob): FinishedJob {
  const prefix = refPrefixOf(queue);
  const firstOrigin = firstOriginOf(queue, record);
  const id = headerText(record, SQS_ID_HEADER) ?? sentIdOf(record);
  const parent = parentOf(record);
  const priority = priorityInHeaders(record.headers);
  return {
    ...ending,
    ref: formatRef(prefix, origin),
    ...(firstOrigin !== null && { firstRef: formatRef(prefix, firstOrigin) }),
    ...(id ? { id } : {}),
    ...(takenBy !== undefined && { takenBy: formatRef(prefix, takenBy) }),
    ...(parent !== null && { parent }),
    ...(priority !== 0 && { priority }),
    record,
    resultJson: undefined,
  };
}

/** A kept job's result stays in its output. One that has expired, is large or may not be viewed is null. */
async function readResults(service: JobService, jobs: readonly KeptJob[]): Promise<Map<KeptJob, string | null>> {
  const withOutput = jobs.filter(({ outcome, record }) => outcome === "succeeded" && wantsOutput(record));
  const results = new Map<KeptJob, string | null>();
  for (let from = 0; from < withOutput.length; from += JOB_BATCH_MAX) {
    const batch = withOutput.slice(from, from + JOB_BATCH_MAX);
    const texts = await service.peekResults(batch.map(({ origin }) => origin));
    for (const [at, job] of batch.entries()) results.set(job, texts[at] ?? null);
  }
  return results;
}
