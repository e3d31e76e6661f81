/** The routes under `/_sys/queues/{queue}/messages`, which concern single jobs and their output. */
import { Type as t } from "@sinclair/typebox";
import { BATCH_RECORDS_MAX } from "../../../lib/limits.ts";
import { requireConsume, requireViewOfConsumers } from "../../../services/auth/grant.ts";
import { GroupAccess } from "../../../services/groups/group-access.ts";
import type { Job, JobService } from "../../../services/queues/queue-service.ts";
import { formatRef, LISTED_STATES, refPrefixOf } from "../../../wire/jobs.ts";
import { QUEUE_RECEIVE_MAX, QUEUE_WAIT_MS_MAX } from "../../../wire/queue-settings.ts";
import { Count, OneOf, Timestamp } from "../../../wire/schemas/parts.ts";
import { encodeBoundedJsonRecord } from "../codec/pico-json-batch.ts";
import { failure } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import { FAMILY, messagesResponse, OF_QUEUE, type QueueCall, queuesOf, REF, requireInspect, WITH_BODY } from "./queues.ts";

const CLOSED = { additionalProperties: false };
const Ref = t.String({ description: "The job's reference, which stays the same through retries and a redrive" });
const State = OneOf([...LISTED_STATES, "done"], "`done` means only that the queue no longer holds the job");
const JobDocument = t.Object(
  {
    ref: Ref,
    state: State,
    attempts: t.Optional(Count("The attempts so far, including one that is running")),
    dueAt: t.Optional(Timestamp("When the delay or the lease ends")),
    deadAt: t.Optional(Timestamp("When it died")),
    error: t.Optional(t.String({ description: "The last error" })),
  },
  { additionalProperties: true, description: "Unless the job is done, it also has the members of a record in a JSON read" },
);
const Event = t.Object({ type: t.String({ description: "started, progress, result, dead or removed" }) }, { additionalProperties: true });
const JOB = { ref: REF, state: "ready", attempts: 0, seq: 0, body: "hello" } as const;
const OF_CHANGE = {
  ...OF_QUEUE,
  200: {
    description: "Any change is durable",
    schema: t.Object({ changed: t.Boolean({ description: "False if the job's state left nothing to do" }), previousState: State }),
    example: { changed: true, previousState: "delayed" },
  },
  409: failure("Too many jobs have been changed singly", "conflict", "100000 jobs of the backlog or dead letters have been changed singly"),
} as const;

const route = routeOf(FAMILY);

function jobsOf(call: QueueCall): JobService {
  return queuesOf(call).jobs(call.params.queue);
}

function membersOf({ state, attempts, dueAtMs, deadAtMs, error }: Job): object {
  return { state, attempts, dueAt: dueAtMs, deadAt: deadAtMs, error: error ?? undefined };
}

const locate = route({
  method: "POST",
  path: "/_sys/queues/{queue}/locate",
  permission: (grant) => grant.require("append"),
  summary: "Find the jobs of an append",
  description: "Returns the references for a producer's last append. The client needs it after a retry, whose response has no offsets.",
  body: {
    description: "The producer's stamp, and the key hash function's value for each record's bytes in the binary batch.",
    schema: t.Object(
      {
        id: t.String(),
        epoch: Count("Its epoch"),
        seq: Count("Its sequence"),
        digests: t.Array(t.Integer(), { maxItems: BATCH_RECORDS_MAX }),
      },
      CLOSED,
    ),
    example: { id: "sender", epoch: 1, seq: 0, digests: [7] },
  },
  responses: {
    ...WITH_BODY,
    200: {
      description: "In order",
      schema: t.Object({ refs: t.Array(Ref), partitions: Count("Of the source") }),
      example: { refs: [REF], partitions: 1 },
    },
  },
  async handle(call) {
    const { digests, ...stamp } = await call.body();
    const { origins, partitions } = await jobsOf(call).locate(stamp, digests);
    return { refs: origins.map((origin) => formatRef(refPrefixOf(call.params.queue), origin)), partitions };
  },
});

const list = route({
  method: "GET",
  path: "/_sys/queues/{queue}/messages",
  permission: requireViewOfConsumers,
  traffic: "read",
  summary: "List jobs",
  description: "Returns one page of the jobs in one state, and leases nothing. A page may be short or empty and still have a `next`.",
  query: {
    state: { description: "`ready` by default.", schema: OneOf(LISTED_STATES, "A state") },
    limit: { description: "100 by default.", schema: t.Integer({ minimum: 1, maximum: QUEUE_RECEIVE_MAX }) },
    cursor: { description: "The `next` of the previous page.", schema: t.String() },
  },
  responses: {
    ...OF_QUEUE,
    200: {
      description: "A page",
      schema: t.Object({ messages: t.Array(JobDocument), next: t.Optional(t.String()) }),
      example: { messages: [JOB] },
    },
  },
  async handle(call) {
    const { state = "ready", limit = 100, cursor } = call.query();
    const page = [cursor || null, limit] as const;
    const { messages, next } = await (state === "dead"
      ? queuesOf(call).deadLetters(call.params.queue, ...page)
      : jobsOf(call).list(state, ...page));
    const jobs = messages.map((job): Job => ({ ...job, state }));
    return messagesResponse(call, jobs, (job) => JSON.stringify(membersOf(job)).slice(1, -1), next === null ? {} : { next });
  },
});

const find = route({
  method: "GET",
  path: "/_sys/queues/{queue}/messages/{ref}",
  permission: requireViewOfConsumers,
  traffic: "read",
  summary: "Look up a job",
  description: "Returns its state, attempts, due time, last error and record.",
  responses: { ...OF_QUEUE, 200: { description: "The job", schema: JobDocument, example: JOB } },
  async handle(call) {
    const job = await jobsOf(call).find(call.params.ref);
    const held = job && { ...membersOf(job), segment: job.segmentId ?? undefined, ...JSON.parse(encodeBoundedJsonRecord(job.record)) };
    return { ref: call.params.ref, state: "done", ...held };
  },
});

const cancel = route({
  method: "DELETE",
  path: "/_sys/queues/{queue}/messages/{ref}",
  permission: requireConsume,
  summary: "Cancel a job",
  description: "Removes a job, or discards a dead letter. A running job loses its lease.",
  responses: OF_CHANGE,
  async handle(call) {
    const previousState = await jobsOf(call).change(call.params.ref, "cancel");
    return { changed: previousState !== "done", previousState };
  },
});

const retry = route({
  method: "POST",
  path: "/_sys/queues/{queue}/messages/{ref}/retry",
  permission: requireConsume,
  isDestructive: true,
  summary: "Run a job now",
  description: "Makes a delayed job ready, or redrives one dead letter.",
  responses: OF_CHANGE,
  async handle(call) {
    const previousState = await jobsOf(call).change(call.params.ref, "retry");
    return { changed: previousState === "delayed" || previousState === "dead", previousState };
  },
});

const openOutput = route({
  method: "PUT",
  path: "/_sys/queues/{queue}/messages/{ref}/output",
  permission: requireInspect,
  summary: "Create a job's output stream",
  description: "Returns the name of the stream, which can then be signed and followed even if the job has not started.",
  responses: {
    ...OF_QUEUE,
    200: { description: "It exists", schema: t.Object({ stream: t.String() }), example: { stream: "/emails/output/c-0-0-2" } },
  },
  handle: async (call) => ({ stream: new GroupAccess(call.exchange.grant).shown(await jobsOf(call).openOutput(call.params.ref)) }),
});

const report = route({
  method: "POST",
  path: "/_sys/queues/{queue}/messages/{ref}/output",
  permission: requireConsume,
  traffic: "append",
  summary: "Report progress or a result",
  description: "Acknowledge the job after its result. With neither, the request reports that an attempt has started.",
  body: {
    description: "Any JSON values. With `seq`, which must increase within a delivery, a repeated request appends nothing.",
    schema: t.Object(
      {
        receipt: t.String(),
        seq: t.Optional(Count("Numbers the request")),
        progress: t.Optional(t.Array(t.Unknown(), { maxItems: 1000 })),
        result: t.Optional(t.Unknown()),
      },
      CLOSED,
    ),
    example: { receipt: "12-11-0-1", progress: [50] },
  },
  responses: {
    ...WITH_BODY,
    409: failure("Someone else has closed the stream", "conflict", "nothing was appended to /emails/output/c-0-0-2"),
    200: {
      description: "The events are durable, unless the receipt is stale",
      schema: t.Object({ status: OneOf(["running", "finished", "stale"], "`finished` if the job has a result, and must not run again") }),
      example: { status: "running" },
    },
  },
  async handle(call) {
    const { receipt, seq = null, progress = [], result } = await call.body();
    return { status: await jobsOf(call).report(call.params.ref, { receipt, seq, progress, result }) };
  },
});

const readOutput = route({
  method: "GET",
  path: "/_sys/queues/{queue}/messages/{ref}/output",
  permission: requireViewOfConsumers,
  traffic: "read",
  summary: "Read a job's progress and result",
  description: "`end` is present once the job has a result, is dead, or has been removed.",
  query: {
    from: { description: "0, or the previous `next`. Without it, the latest events are returned.", schema: Count("A position") },
    waitMs: { description: "How long to wait for the end or, with `from`, for an event; 30 s at most.", schema: Count("A duration") },
  },
  responses: {
    ...OF_QUEUE,
    200: {
      description: "A page",
      schema: t.Object({ events: t.Array(Event), next: Count("A position"), end: t.Optional(Event) }),
      example: { events: [], next: 0 },
    },
  },
  async handle(call) {
    const { from = null, waitMs = 0 } = call.query();
    const { end, ...page } = await call.holdOpen((signal) =>
      jobsOf(call).readOutput(call.params.ref, from, Math.min(waitMs, QUEUE_WAIT_MS_MAX), signal),
    );
    return { ...page, ...(end && { end }) };
  },
});

export const JOB_ROUTES: RouteFamily["routes"] = [locate, list, find, cancel, retry, openOutput, report, readOutput];
