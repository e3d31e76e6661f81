/** The route that waits for the results of many jobs. */
import { Type as t } from "@sinclair/typebox";
import type { Account } from "../../../../services/auth/account.ts";
import { requireViewOfConsumers } from "../../../../services/auth/grant.ts";
import type { BatchedResult } from "../../../../services/queues/definitions/queue-service.ts";
import { RESULT_BATCH_WAIT_MS } from "../../../../wire/jobs.ts";
import { Ref } from "../../../../wire/schemas/queues.ts";
import { type RouteFamily, routeOf } from "../framework/route.ts";
import { Alone, BatchOf, readBatch } from "./job-batch.ts";
import { JobEnd } from "./job-output.ts";
import { FAMILY, jobsOf, REF, WITH_BODY } from "./queues.ts";

const BatchItem = t.Object({ ref: Ref }, { $id: "JobResultBatchItem", additionalProperties: false });
const Ended = t.Object({ status: t.Literal("ended"), end: JobEnd }, { $id: "JobResultEnded" });
const Open = t.Object({ status: t.Literal("open") }, { $id: "JobResultOpen", description: "The job has not ended yet" });

const waitForResults = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/queues/{queue}/results",
  isRepeatable: true,
  permission: requireViewOfConsumers,
  traffic: "output",
  isPoll: true,
  summary: "Wait for the results of several jobs",
  description:
    "Responds as soon as one of the jobs has ended, or after a second. For a job that gets `alone`, use `GET /messages/{ref}/output`.",
  body: {
    description: "The jobs. Each counts against the token's `connections` while it waits, and against `requestsPerSec` if it has ended.",
    schema: BatchOf(BatchItem, "JobResultBatch"),
    example: { requests: [{ ref: REF }] },
  },
  responses: {
    ...WITH_BODY,
    200: {
      description: "The responses, in the same order",
      schema: t.Object({ responses: t.Array(t.Union([Ended, Open, Alone])) }, { $id: "JobResultBatchResponse" }),
      example: { responses: [{ status: "open" }] },
    },
  },
  async handle(call) {
    const refs = readBatch(BatchItem, await call.bodyWithText(), ({ ref }) => ref);
    const account = call.exchange.grant?.account;
    const admittedCount = admitWaits(account, refs.length);
    let results: readonly BatchedResult[] = [];
    try {
      const admitted = refs.map((ref, at) => (at < admittedCount ? ref : null));
      results = await call.poll({
        waitMs: RESULT_BATCH_WAIT_MS,
        read: (waitMs, signal) => jobsOf(call).readResults(admitted, waitMs, signal),
        isFound: (found) => found.some(({ status }) => status !== "open"),
      });
    } finally {
      endWaits(account, admittedCount, results);
    }
    return call.respondWithText(`{"responses":[${results.map(formatResult).join(",")}]}`);
  },
});

/**
 * Applies the token's limits as if each job had a request of its own, and returns how many jobs may wait. The first has been admitted as
 * the HTTP request. The others cost nothing, and meet the limit when they come alone.
 */
function admitWaits(account: Account | undefined, jobCount: number): number {
  if (account === undefined) return jobCount;
  if (!account.mayWaitForOutput) return 0;
  let admittedCount = 1;
  while (admittedCount < jobCount && account.tryAdmitOutputWait()) admittedCount += 1;
  return admittedCount;
}

/** A job without an end will be asked for again. So only those with one stay counted as requests, or else the HTTP request itself. */
function endWaits(account: Account | undefined, admittedCount: number, results: readonly BatchedResult[]): void {
  if (account === undefined) return;
  const endedCount = results.filter(({ status }) => status === "ended").length;
  for (let at = 1; at < admittedCount; at++) {
    account.close("output");
    if (at >= endedCount) account.withdraw("output");
  }
}

function formatResult(result: BatchedResult): string {
  return result.status === "ended" ? `{"status":"ended","end":${result.endJson}}` : `{"status":"${result.status}"}`;
}

export const RESULT_ROUTES: RouteFamily["routes"] = [waitForResults];
