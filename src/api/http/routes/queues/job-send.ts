/** `POST /_sys/queues/{queue}/messages`, which sends one job and returns its reference. */

import { type Static, Type as t } from "@sinclair/typebox";
import { RECORD_HEADERS_MAX } from "../../../../domain/limits.ts";
import type { NewRecord, RecordHeader } from "../../../../engine/records/record.ts";
import { utf8Encoder } from "../../../../lib/bytes.ts";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import { stampSubject } from "../../../../services/auth/subject.ts";
import { requireOwnRef } from "../../../../services/queues/definitions/own-ref.ts";
import type { QueueService, SentPrivately } from "../../../../services/queues/definitions/queue-service.ts";
import { textHeader } from "../../../../services/queues/definitions/record-headers.ts";
import { PICO_HEADERS } from "../../../../wire/header-names.ts";
import { formatRef, JOB_HEADERS, JOB_PRIORITY_MAX, refPrefixOf } from "../../../../wire/jobs.ts";
import { invalidMember } from "../../../../wire/json-object.ts";
import { MESSAGE_HEADERS, QUEUE_DELAY_MS_MAX, QUEUE_MESSAGE_ID_BYTES_MAX, QUEUE_SETTINGS } from "../../../../wire/queue-settings.ts";
import { Nullable } from "../../../../wire/schemas/parts.ts";
import { Expecting, Omissible } from "../../../../wire/schemas/read-value.ts";
import { NewHeader } from "../../../../wire/schemas/records.ts";
import { decodeRecordMembers } from "../../codec/pico-json-batch.ts";
import { fieldOfMisnamedHeader } from "../../pipeline/dropped-fields.ts";
import type { HeaderRecord } from "../../server/exchange.ts";
import { failure } from "../framework/operation-spec.ts";
import { ifBodyHas } from "../framework/repeats.ts";
import { routeOf } from "../framework/route.ts";
import { onQueue } from "./queue-permissions.ts";
import { FAMILY, queuesOf, REF, WITH_BODY } from "./queues.ts";

const Text = (description: string) => Omissible(t.String({ description }));
const BodyText = Expecting("a string; to send JSON, encode it as a string first", t.String({ description: "The text of the job's body" }));

const NewJob = t.Object(
  {
    body: t.Optional(Nullable(BodyText, "if it has no body")),
    body_b64: Text("The body in base64, instead of `body`"),
    key: Text("Its key"),
    key_b64: Text("The key in base64"),
    headers: Omissible(t.Array(NewHeader, { description: "Record headers, as in a JSON batch" })),
    delayMs: Omissible(t.Integer({ minimum: 0, maximum: QUEUE_DELAY_MS_MAX, description: "Replaces the queue's `delayMs`" })),
    id: Text("The job is a duplicate if one with this id is unfinished, or has succeeded and was sent within `deduplicationMs`"),
    unique: Text("The job is a duplicate if one with this name still waits for its first delivery"),
    attemptsMax: Omissible(t.Integer({ minimum: 1, maximum: QUEUE_SETTINGS.attemptsMax.type.max, description: "Replaces the queue's" })),
    priority: Omissible(
      t.Integer({ minimum: -JOB_PRIORITY_MAX, maximum: JOB_PRIORITY_MAX, description: "Higher goes first, if the queue is `fair`" }),
    ),
    output: Omissible(t.Boolean({ description: "Stores the job's progress and result" })),
    private: Omissible(t.Boolean({ description: "Keeps the job out of the source, so that no other reader gets it. It has no delay" })),
    resends: Text("With `private` and `id`: the reference of a finished job, from which this one takes that id over"),
  },
  { $id: "NewJob", additionalProperties: false },
);

/** The request headers of an append, with the member that serves the same purpose here. */
const APPEND_HEADERS: ReadonlyMap<string, string> = new Map([
  [PICO_HEADERS.delayMs, "delayMs"],
  [PICO_HEADERS.messageId, "id"],
  [PICO_HEADERS.priority, "priority"],
  [PICO_HEADERS.producerId, "id"],
  [PICO_HEADERS.key, "key"],
]);

function rejectAppendHeaders(headers: HeaderRecord): void {
  for (const name in headers) {
    const misnamed = fieldOfMisnamedHeader(name);
    const remedy = remedyFor(misnamed === undefined ? name : misnamed.header);
    if (remedy === null || !headers[name]) continue;
    throw new PicoError("bad_request", `header ${name} does not apply to this route; ${remedy}`, { what: name });
  }
}

/** A null header stands for those of the record. */
function remedyFor(header: string | null): string | null {
  if (header === PICO_HEADERS.eventTime) return "append the job to the queue's source instead";
  const member = header === null ? "headers" : APPEND_HEADERS.get(header);
  return member === undefined ? null : `put "${member}" in the body`;
}

/** Returns null if the member is absent. An empty text is an error, because it is mostly an unset variable and would protect nothing. */
function encodeName(member: "id" | "unique", text: string | null): Uint8Array | null {
  if (text === null) return null;
  const bytes = utf8Encoder.encode(text);
  if (text.isWellFormed() && bytes.length > 0 && bytes.length <= QUEUE_MESSAGE_ID_BYTES_MAX) return bytes;
  throw invalidMember(member, `a text of 1 to ${QUEUE_MESSAGE_ID_BYTES_MAX} bytes`, text);
}

function headersOf(
  queues: QueueService,
  { delayMs = null, id = null, unique = null, attemptsMax = null, priority = null, output }: Static<typeof NewJob>,
): RecordHeader[] {
  const headers = queues.messageHeaders(delayMs, encodeName("id", id));
  const uniqueName = encodeName("unique", unique);
  if (uniqueName !== null) headers.push({ name: JOB_HEADERS.unique, value: uniqueName });
  if (attemptsMax !== null) headers.push(textHeader(JOB_HEADERS.attemptsMax, attemptsMax));
  if (priority !== null && priority !== 0) headers.push(textHeader(JOB_HEADERS.priority, priority));
  if (output === true) headers.push(textHeader(JOB_HEADERS.output, "true"));
  return headers;
}

/** A private job is not read from the source, where a queue applies delays and unique names. */
function sendPrivate(queues: QueueService, queue: string, record: NewRecord, resends: string | null): Promise<SentPrivately> {
  if (record.headers.some(({ name }) => name === MESSAGE_HEADERS.deliverAt || name === JOB_HEADERS.unique)) {
    throw invalidBody('a private job can have neither a delay nor a unique name; leave out "private", or "delayMs" and "unique"');
  }
  return queues.sendPrivate(queue, record, resends === null ? null : requireOwnRef(resends, refPrefixOf(queue)));
}

export const send = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/queues/{queue}/messages",
  isRepeatable: ifBodyHas("id"),
  audit: "none",
  permission: onQueue("send"),
  // An option in the query, such as `?delayMs=`, would otherwise be ignored.
  isDestructive: true,
  traffic: "append",
  summary: "Send a job",
  description:
    "Appends one record to the queue's source. Only an `id` makes the request safe to repeat: the repeat is dropped while the first job " +
    "is unfinished, and after its success until `deduplicationMs` after its send. If the first job has died, the repeat runs.",
  body: { description: "The members of a record in a JSON batch, and the job's options.", schema: NewJob, example: { body: "hello" } },
  responses: {
    ...WITH_BODY,
    201: {
      description: "The job is durable. If it is a duplicate, the queue drops it later",
      schema: t.Object(
        {
          ref: t.String({ description: "The job's reference" }),
          isDuplicate: t.Optional(t.Boolean({ description: "True if a private job was not sent, because the job `ref` has its id" })),
        },
        { $id: "SentJob" },
      ),
      example: { ref: REF },
    },
    409: failure("The source is closed", "closed", "stream /emails is closed"),
  },
  async handle(call) {
    const { queue } = call.params;
    const queues = queuesOf(call);
    rejectAppendHeaders(call.exchange.headers);
    call.exchange.isJobSend = true;
    const job = await call.body();
    if (job.body === undefined && job.body_b64 === undefined) {
      throw invalidBody('the job has no body; send JSON such as {"body":"hello"}, or "body":null for none');
    }
    const { resends = null } = job;
    if (resends !== null && (job.private !== true || typeof job.id !== "string")) {
      throw invalidBody('only a private job with an id can take that id over; add "private" and "id", or leave out "resends"');
    }
    const given = decodeRecordMembers(job, "job");
    const headers = [...given.headers, ...headersOf(queues, job)];
    if (headers.length > RECORD_HEADERS_MAX) {
      throw invalidBody(`the job has ${headers.length} headers with those of its options, the limit is ${RECORD_HEADERS_MAX}; send fewer`);
    }
    const records = stampSubject([{ ...given, headers }], call.exchange.grant?.subject ?? null);
    const [record] = records;
    if (job.private === true && record !== undefined) {
      const { origin, isDuplicate } = await sendPrivate(queues, queue, record, resends);
      return call.respond(201, { ref: formatRef(refPrefixOf(queue), origin), ...(isDuplicate && { isDuplicate }) });
    }
    const { segmentId = 0, offset, timestampMs } = await queues.send(queue, records);
    return call.respond(201, { ref: formatRef(refPrefixOf(queue), { segmentId, offset, timestampMs }) });
  },
});
