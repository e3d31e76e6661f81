/** `GET /_sys/queues/{queue}/finished`: searches a queue's stream of finished jobs or its kept jobs, with the filters of its other lists. */

import { Type as t } from "@sinclair/typebox";
import { requireViewOfConsumers } from "../../../../services/auth/grant.ts";
import { compileFinishedFilter, keepsNoFinishedJobs } from "../../../../services/queues/finished/finished-filter.ts";
import { type FinishedJob, readFinishedJob } from "../../../../services/queues/finished/finished-job.ts";
import { hidesEndedJobErrors } from "../../../../services/streams/ended-job-errors.ts";
import { JOB_OUTCOMES, refPrefixOf } from "../../../../wire/jobs.ts";
import { QUEUE_RECEIVE_MAX } from "../../../../wire/queue-settings.ts";
import { Count, OneOf, Timestamp } from "../../../../wire/schemas/parts.ts";
import { Priority, Ref } from "../../../../wire/schemas/queues.ts";
import { recordFields } from "../../../../wire/schemas/records.ts";
import { encodeBoundedJsonRecord } from "../../codec/pico-json-batch.ts";
import { parseTimeParameter } from "../../pipeline/relative-position.ts";
import type { Call } from "../framework/call.ts";
import { routeOf } from "../framework/route.ts";
import { Omission } from "../framework/search-filters.ts";
import { type FinishedPage, type FinishedSearch, searchKeptJobs } from "./kept-search.ts";
import { filterTermsOf, JOB_FILTERS } from "./list-filters.ts";
import { FAMILY, jobsOf, OF_QUEUE, queuesOf, REF, respondWithItems } from "./queues.ts";

const OUTCOMES = [...JOB_OUTCOMES, "dead", "lost"] as const;

const FinishedJobDocument = t.Object(
  {
    ref: Ref,
    firstRef: t.Optional(t.String({ description: "Its reference before a redrive first moved it" })),
    id: t.Optional(t.String({ description: "The id that it was sent with, or its SQS `MessageId`" })),
    outcome: OneOf(OUTCOMES, "How it ended. A job that died and was redriven is listed for each ending"),
    attempts: Count("The attempts since the send or the last redrive"),
    startedAt: t.Optional(Timestamp("When it was first delivered")),
    endedAt: Timestamp("When it ended"),
    error: t.Optional(t.String({ description: "The last error" })),
    failedStep: t.Optional(t.String({ description: "The step or call from which that error came" })),
    duplicateOf: t.Optional(t.String({ description: "The reference of the earlier job, if this one is a duplicate" })),
    takenBy: t.Optional(t.String({ description: "The reference of the job that has taken this one as a message" })),
    parent: t.Optional(t.String({ description: "The first reference of its parent" })),
    priority: Priority,
    bodyOmitted: t.Optional(t.Boolean({ description: "The body is null because it was a payload, or could not be kept" })),
    result: t.Optional(t.Unknown({ description: "What the handler returned, if the job has stored that" })),
    resultOmitted: t.Optional(
      t.Boolean({ description: "The job had a result that could not be kept, or that must be read from its output" }),
    ),
    ...recordFields,
  },
  { $id: "FinishedJob" },
);

export const searchFinished = routeOf(FAMILY)({
  method: "GET",
  path: "/_sys/queues/{queue}/finished",
  permission: requireViewOfConsumers,
  traffic: "read",
  summary: "Search finished jobs",
  description:
    "Returns one page of the jobs in the stream of the setting `finishedJobs` that match all filters, oldest first in each partition. " +
    "If the queue has no such stream, or the token may not view it, the kept jobs are searched instead. " +
    "A page may be short or empty and still have a `next`.",
  query: {
    since: { description: "Only jobs that have ended from this time on, in RFC 3339 or in Unix milliseconds.", schema: t.String() },
    limit: { description: "100 by default.", schema: t.Integer({ minimum: 1, maximum: QUEUE_RECEIVE_MAX }) },
    cursor: { description: "The `next` of the previous page.", schema: t.String() },
    order: {
      description: "`newest` lists the latest kept jobs first. The search of a stream ignores it.",
      schema: OneOf(["oldest", "newest"], "Which kept jobs come first"),
    },
    outcome: { description: "Only jobs that have ended in this way.", schema: OneOf(OUTCOMES, "An outcome") },
    ...JOB_FILTERS,
  },
  responses: {
    ...OF_QUEUE,
    200: {
      description: "A page",
      schema: t.Object(
        {
          messages: t.Array(FinishedJobDocument),
          next: t.Optional(t.String()),
          scanned: Count("The jobs looked at since the first page. In a shared stream, those of other queues count too"),
          omissions: t.Array(Omission, { description: "Why jobs were skipped, since the first page" }),
          searched: OneOf(["stream", "kept"], "`kept` has only jobs with an id, steps or an output, back to the queue's `keptSinceMs`"),
        },
        { $id: "FinishedJobList" },
      ),
      example: {
        messages: [{ ref: REF, outcome: "succeeded", attempts: 1, endedAt: 1798677349609, seq: 0, timestamp: 1798677349500, body: "7" }],
        scanned: 1,
        omissions: [],
        searched: "stream",
      },
    },
  },
  async handle(call) {
    const { queue } = call.params;
    const { grant } = call.exchange;
    const { since, order = "oldest", outcome, limit = 100, cursor } = call.query();
    const sinceMs = since === undefined ? null : parseTimeParameter("since", since);
    const terms = { header: [], where: [], ...filterTermsOf(call), outcome };
    const search = { terms, sinceMs, order, limit, cursor };
    const respond = ({ jobs, next, scanned, omissions }: FinishedPage, searched: "stream" | "kept"): Response =>
      respondWithItems(call, jobs.map(encodeFinishedJob), { next: next ?? undefined, scanned, omissions, searched });

    const { source, finishedJobs, keepFinishedMs } = (await queuesOf(call).info(queue)).settings;
    const mayViewStream = finishedJobs && (grant?.allows("view", finishedJobs) ?? true);
    if (!mayViewStream && keepFinishedMs > 0) return respond(await searchKeptJobs(call, queue, jobsOf(call), search), "kept");
    if (!finishedJobs) throw keepsNoFinishedJobs(grant?.relative(queue) ?? queue, grant?.relative(source) ?? source);
    return respond(await searchStream(call, queue, finishedJobs, search), "stream");
  },
});

async function searchStream(
  { context, exchange }: Pick<Call<unknown>, "context" | "exchange">,
  queue: string,
  stream: string,
  { terms, sinceMs, limit, cursor }: FinishedSearch,
): Promise<FinishedPage> {
  const { grant } = exchange;
  const filter = compileFinishedFilter(refPrefixOf(queue), terms);
  grant?.require("view", stream);
  const request = {
    terms: { ...filter.terms, isOfJobs: true },
    segmentId: undefined,
    sinceMs,
    untilMs: null,
    matchesMax: limit,
    cursor,
    hidesErrors: hidesEndedJobErrors(grant, stream),
  };
  const { matches, progress } = await context.search.find(stream, request, grant?.account, exchange.request.signal);
  const jobs = matches.map(({ record }) => readFinishedJob(record)).filter(filter.isMatch);
  return { jobs, next: progress.next, scanned: progress.searched, omissions: progress.omissions };
}

function encodeFinishedJob(job: FinishedJob): string {
  const { ref, firstRef, id, outcome, attempts, error, failedStep, duplicateOf, parent, priority, bodyOmitted, resultOmitted } = job;
  const members = JSON.stringify({
    ref,
    firstRef,
    id,
    outcome,
    attempts,
    startedAt: job.startedAtMs,
    endedAt: job.endedAtMs,
    error,
    failedStep,
    duplicateOf,
    takenBy: job.takenBy,
    parent,
    priority,
    bodyOmitted,
    resultOmitted,
  });
  const result = job.resultJson === undefined ? "" : `,"result":${job.resultJson}`;
  return `${members.slice(0, -1)}${result},${encodeBoundedJsonRecord(job.record).slice(1)}`;
}
