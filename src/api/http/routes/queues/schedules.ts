/** The routes under `/_sys/queues/{queue}/schedules`. */

import { Type as t } from "@sinclair/typebox";
import { isSubjectHeader } from "../../../../domain/auth/subject-header.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { randomHex } from "../../../../lib/random.ts";
import { requireViewOfConsumers } from "../../../../services/auth/grant.ts";
import { stampSubject } from "../../../../services/auth/subject.ts";
import { eitherDayWarning } from "../../../../services/queues/definitions/cron/either-day.ts";
import type { QueueService, Schedule } from "../../../../services/queues/definitions/queue-service.ts";
import { changeTiming, tickAfter, toTiming } from "../../../../services/queues/definitions/schedule-timing.ts";
import { sizeOf } from "../../../../services/topics/segments/merge-runs.ts";
import { formatRef, refPrefixOf } from "../../../../wire/jobs.ts";
import { SCHEDULE_EVERY_MS } from "../../../../wire/queue-settings.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";
import { type Document, Nullable, OneOf, Timestamp } from "../../../../wire/schemas/parts.ts";
import { Omissible } from "../../../../wire/schemas/read-value.ts";
import { contentFields, NewHeader } from "../../../../wire/schemas/records.ts";
import { decodeRecordMembers, encodePicoJsonRecord } from "../../codec/pico-json-batch.ts";
import { readmitRequest } from "../../server/metering.ts";
import { failure } from "../framework/operation-spec.ts";
import { ifQueryHas } from "../framework/repeats.ts";
import { type RouteFamily, routeOf } from "../framework/route.ts";
import { onQueue } from "./queue-permissions.ts";
import { FAMILY, OF_QUEUE, queuesOf, REF, WITH_BODY } from "./queues.ts";

const PAGE_SCHEDULES = 100;
const UPCOMING_TICKS = 5;
const REQUEST_ID = /^[\w-]{1,64}$/;

const timingFields = {
  cron: Omissible(t.String({ maxLength: 1000, description: "Five fields, or a name such as `@daily`" })),
  timeZone: Omissible(t.String({ maxLength: 100, description: "The IANA time zone of `cron`; UTC by default" })),
  everyMs: Omissible(t.Integer({ ...SCHEDULE_EVERY_MS, description: "An interval, instead of `cron`" })),
};
const Text = Omissible(t.String());
const body = t.Optional(Nullable(t.String({ description: "The text of the job's body" }), "if it has no body"));
const messageFields = { body, body_b64: Text, key: Text, key_b64: Text, headers: Omissible(t.Array(NewHeader)) };
const ScheduleDocument = t.Object(
  {
    name: t.String(),
    ...timingFields,
    nextTimesMs: t.Array(Timestamp("One of the next five ticks")),
    lastAtMs: Nullable(Timestamp("The latest tick"), "before the first"),
    lastRun: Nullable(
      t.Object(
        {
          ref: t.String({ description: "The job's reference" }),
          outcome: OneOf(["succeeded", "dead"], "How it ended"),
          endedAt: Timestamp("When"),
        },
        { description: "The tick that last succeeded or became a dead letter" },
      ),
      "if none has",
    ),
    warning: t.Optional(t.String({ description: "Only in the response to `PUT` or `PATCH`: the timing may not mean what was intended" })),
    ...contentFields,
  },
  { $id: "Schedule" },
);
/** A program may send a schedule back after removing the other read-only members, without knowing of these. */
const Ignored = t.Optional(t.Unknown({ description: "Ignored" }));
const ignoredFields = { lastRun: Ignored, warning: Ignored };
const Page = t.Object({ schedules: t.Array(ScheduleDocument), next: t.Optional(t.String()) }, { $id: "ScheduleList" });
const INPUT = { cron: "0 9 * * MON-FRI", timeZone: "Europe/Berlin", body: "digest" };
const example = { name: "digest", ...INPUT, nextTimesMs: [1_790_060_400_000], lastAtMs: null, lastRun: null };
const THE_SCHEDULE = { description: "The schedule", schema: ScheduleDocument, example };

const route = routeOf(FAMILY);

function scheduleDocument(
  queue: string,
  { name, timing, nextAtMs, lastAtMs, lastRun, record }: Schedule,
): Document<typeof ScheduleDocument> {
  const nextTimesMs = [nextAtMs];
  while (nextTimesMs.length < UPCOMING_TICKS) nextTimesMs.push(tickAfter(timing, nextTimesMs.at(-1) ?? nextAtMs));
  const { seq: _seq, timestamp: _timestamp, ...message } = JSON.parse(encodePicoJsonRecord({ ...record, offset: 0, timestampMs: 0 }));
  const run = lastRun && { ref: formatRef(refPrefixOf(queue), lastRun.origin), outcome: lastRun.outcome, endedAt: lastRun.endedAtMs };
  return { name, ...timing, nextTimesMs, lastAtMs, lastRun: run ?? null, ...message };
}

function documentWithWarning(queue: string, schedule: Schedule): Document<typeof ScheduleDocument> {
  const warning = "cron" in schedule.timing ? eitherDayWarning(schedule.timing.cron) : null;
  return { ...scheduleDocument(queue, schedule), ...(warning !== null && { warning }) };
}

function noSuchSchedule(name: string): PicoError {
  return new PicoError("not_found", `the queue has no schedule ${JSON.stringify(name)}`);
}

async function findSchedule(queues: QueueService, queue: string, name: string): Promise<Schedule> {
  const [found] = await queues.schedules(queue, name, 1);
  if (found?.name !== name) throw noSuchSchedule(name);
  return found;
}

const put = route({
  method: "PUT",
  path: "/_sys/queues/{queue}/schedules/{schedule}",
  permission: onQueue("schedule"),
  summary: "Create or replace a schedule",
  description:
    "The queue gets the job once at each tick. A schedule whose timing is unchanged keeps its next time. It gets 403 if it would take the token's schedules together above its `appendBytesPerSec`.",
  body: {
    description: "The timing, and the members of a record in a JSON batch.",
    schema: t.Object({ ...timingFields, ...messageFields, ...ignoredFields }, { $id: "NewSchedule", additionalProperties: false }),
    example: INPUT,
  },
  responses: {
    ...WITH_BODY,
    200: THE_SCHEDULE,
    201: { ...THE_SCHEDULE, description: "Created" },
    409: failure("The queue has too many schedules", "conflict", "a queue can have 10000 schedules"),
  },
  async handle(call) {
    const { cron, everyMs, timeZone, lastRun: _lastRun, warning: _warning, ...message } = await call.body();
    const timing = toTiming(cron ?? null, everyMs ?? null, timeZone ?? "UTC");
    const sent = decodeRecordMembers(message, "schedule");
    const [record = sent] = stampSubject([sent], call.exchange.grant?.subject ?? null);
    const schedule = await queuesOf(call).putSchedule(call.params.queue, { name: call.params.schedule, timing, record });
    return call.respond(schedule.isNew ? 201 : 200, documentWithWarning(call.params.queue, schedule));
  },
});

const change = route({
  method: "PATCH",
  path: "/_sys/queues/{queue}/schedules/{schedule}",
  audit: "none",
  permission: onQueue("schedule"),
  summary: "Change a schedule",
  description: "Changes the given members of an existing schedule, and keeps the others. Null removes a member.",
  body: {
    description: "Any members of a schedule.",
    schema: t.Object({ ...timingFields, ...messageFields }, { $id: "ScheduleChange", additionalProperties: false }),
    example: { cron: "0 8 * * MON-FRI" },
  },
  responses: {
    ...WITH_BODY,
    200: THE_SCHEDULE,
    409: failure("Another request came in between", "conflict", 'schedule "digest" was changed or deleted at the same time; try again'),
  },
  async handle(call) {
    const { queue, schedule: name } = call.params;
    const { cron, everyMs, timeZone, ...message } = await call.body();
    const old = await findSchedule(queuesOf(call), queue, name);
    const timing = changeTiming(old.timing, { cron, everyMs, timeZone });
    const given = decodeRecordMembers(message, "schedule");
    const changed = {
      key: "key" in message || "key_b64" in message ? given.key : old.record.key,
      body: "body" in message || "body_b64" in message ? given.body : old.record.body,
      // As after a PUT, the job has the subject of the caller, and not that of the token which set it before.
      headers: "headers" in message ? given.headers : old.record.headers.filter((header) => !isSubjectHeader(header.name)),
    };
    const [record = changed] = stampSubject([changed], call.exchange.grant?.subject ?? null);
    const replaces = { name, timing: old.timing, record: old.record };
    return documentWithWarning(queue, await queuesOf(call).putSchedule(queue, { name, timing, record, replaces }));
  },
});

const list = route({
  method: "GET",
  path: "/_sys/queues/{queue}/schedules",
  permission: requireViewOfConsumers,
  summary: "List schedules",
  description: `Returns up to ${PAGE_SCHEDULES} schedules, in the order of their names.`,
  query: { cursor: { description: "The `next` of the previous page.", schema: t.String() } },
  responses: { ...OF_QUEUE, 200: { description: "A page", schema: Page, example: { schedules: [example] } } },
  async handle(call) {
    const found = await queuesOf(call).schedules(call.params.queue, call.query().cursor ?? "", PAGE_SCHEDULES + 1);
    const next = found[PAGE_SCHEDULES]?.name;
    const schedules = found.slice(0, PAGE_SCHEDULES).map((schedule) => scheduleDocument(call.params.queue, schedule));
    return { schedules, ...(next !== undefined && { next }) };
  },
});

const describe = route({
  method: "GET",
  path: "/_sys/queues/{queue}/schedules/{schedule}",
  permission: requireViewOfConsumers,
  summary: "Describe a schedule",
  description: "Returns its timing, its job, its next times and its last run.",
  responses: { ...OF_QUEUE, 200: THE_SCHEDULE },
  handle: async (call) => scheduleDocument(call.params.queue, await findSchedule(queuesOf(call), call.params.queue, call.params.schedule)),
});

const run = route({
  method: "POST",
  path: "/_sys/queues/{queue}/schedules/{schedule}/run",
  isRepeatable: ifQueryHas("id"),
  audit: "none",
  permission: onQueue("schedule"),
  // A misspelled `id` would otherwise be ignored, and a repeat would send a second job.
  isDestructive: true,
  summary: "Run a schedule now",
  description: "Sends the job that a tick would send. The schedule's ticks stay as they are.",
  query: {
    id: {
      description: "Up to 64 letters, digits, hyphens and underscores. A repeat with the same id sends nothing, and returns the same job.",
      schema: t.String(),
    },
  },
  responses: {
    ...OF_QUEUE,
    201: {
      description: "The job is durable. If an earlier one with its unique name still waits, the queue drops it later",
      schema: t.Object({ ref: t.String({ description: "The job's reference" }) }, { $id: "ScheduledJob" }),
      example: { ref: REF },
    },
    409: failure("The source is closed", "closed", "stream /emails is closed"),
  },
  async handle(call) {
    const { queue, schedule: name } = call.params;
    const { grant } = call.exchange;
    // The request has no body, so it was not admitted as an append.
    readmitRequest(call.exchange, "append");
    const { id = randomHex(call.context.random, 8) } = call.query();
    if (!REQUEST_ID.test(id)) {
      throw new PicoError("bad_request", `invalid id ${quoteInput(id)}: expected 1 to 64 letters, digits, hyphens and underscores`);
    }
    const { record: stored } = await findSchedule(queuesOf(call), queue, name);
    // The job has the subject of the token that set the schedule. A signed token must not send jobs in another's name.
    const [record = stored] = grant?.mayCopySubjects === false ? stampSubject([stored], grant.subject) : [];
    const { segmentId = 0, offset, timestampMs } = await queuesOf(call).runSchedule(queue, { name, record }, id);
    grant?.account.charge("append", sizeOf(record));
    return call.respond(201, { ref: formatRef(refPrefixOf(queue), { segmentId, offset, timestampMs }) });
  },
});

const remove = route({
  method: "DELETE",
  path: "/_sys/queues/{queue}/schedules/{schedule}",
  audit: ({ params }) => ({ act: "delete_schedule", name: params.queue, detail: params.schedule }),
  permission: onQueue("configure"),
  summary: "Delete a schedule",
  description: "The jobs that it has sent stay in the queue.",
  responses: { ...OF_QUEUE, 204: { description: "Deleted" } },
  async handle(call) {
    if (!(await queuesOf(call).deleteSchedule(call.params.queue, call.params.schedule))) throw noSuchSchedule(call.params.schedule);
  },
});

export const SCHEDULE_ROUTES: RouteFamily["routes"] = [put, change, list, describe, run, remove];
