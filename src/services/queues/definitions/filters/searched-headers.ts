/**
 * Chooses the parts of a job's headers in which a filter looks for text. Generated headers have times, offsets, digests and random ids, in
 * which a text such as an order number or a status code would occur by accident. So those parts are left out.
 *
 * The dashboard has a copy of this rule in `public/app/queue/search/searched-text.js`, and `test/public/searched-text.test.ts` runs both.
 *
 * Several patterns below contain `[0-9a-z]{1,7}-\d+-\d+-\d{13}`. That is a job's reference: the queue's id, the segment, the offset and the
 * time of the send.
 */
import type { NewRecord, RecordHeader } from "../../../../engine/records/record.ts";
import { isUserHeader } from "../../../../wire/header-inheritance.ts";
import { FIRST_UNIQUE_HEADER, JOB_HEADERS, MOVE_HEADERS, SQS_ID_HEADER } from "../../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS, MESSAGE_HEADERS } from "../../../../wire/queue-settings.ts";

/** A text of this length, which is that of a span's id, does not occur by accident. So it is also looked for in traces and digests. */
const LONG_TEXT_LENGTH = 16;

/** These hold the job's id or its unique name. */
const NAME_HEADERS: ReadonlySet<string> = new Set([
  MESSAGE_HEADERS.messageId,
  DEAD_LETTER_HEADERS.messageId,
  MOVE_HEADERS.firstMessageId,
  JOB_HEADERS.unique,
  FIRST_UNIQUE_HEADER,
  "sqs:deduplication-id",
]);
/** The server writes the types of an SQS message's attributes here. */
const SQS_TYPES_HEADER = "sqs:types";
/** The headers of W3C Trace Context, X-Ray, B3, Jaeger, OpenTracing, Google Cloud, Elastic, Sentry, Datadog and New Relic. */
const TRACE_HEADERS: readonly RegExp[] = [
  /^(?:traceparent|tracestate|sqs:trace|x-amzn-trace-id|b3|uber-trace-id|x-cloud-trace-context)$/i,
  /^(?:elastic-apm-traceparent|sentry-trace|_datadog|newrelic)$/i,
  /^(?:x-b3|ot-tracer|x-datadog)-/i,
];
/** Baggage is the application's own, except that Sentry adds its trace to it. */
const GENERATED_IN_BAGGAGE = /(?:^|,)\s*sentry-[^,]*/g;

/** The default id of a child in a list: its parent's reference, its digest, the call's name, and its number among equal children. */
const LISTED_CHILD_ID = /^[0-9a-z]{1,7}-\d+-\d+-\d{13} [0-9a-f]{12} (.*) \d+$/s;
/** The generated part of the id of a moved job, a schedule's job, any other child, or a job that has inherited its headers. */
const GENERATED_START = /^(?:moved-\d+-\d+-\d{13}$|tick-\d+-\d+-|[0-9a-z]{1,7}-\d+-\d+-\d{13}(?: |-[0-9a-f]{24}$))/;
/** The id of a dead letter's edited copy: the dead letter's reference, and the time of its death. */
const EDITED_LETTER_ID = /^dashboard-[0-9a-z]{1,7}-\d+-\d+-\d{13}-\d{13}$/;
/** An inherited unique name, or the hash of a body with which SQS deduplicates. A sender may also choose an id of these forms. */
const DIGEST = /^[0-9a-f]{24}$|(?:^| )[0-9a-f]{64}$/;
/** The frames of a stack, with their line numbers, and the references of jobs. */
const GENERATED_IN_ERROR = /\n(?:[ \t]+at .*|[^@\s]*@.*:\d+$)|\b[0-9a-z]{1,7}-\d+-\d+-\d{13}\b/gm;

/**
 * Returns the headers, or parts of them, in which to look for `text`. A part gets an empty name, so that only its value can match. The
 * job's last error is added in the same form.
 */
export function searchedHeadersOf({ headers }: NewRecord, error: string | null = null, text = ""): RecordHeader[] {
  const chosen = headers.flatMap((header) => searchedPartOf(header, text) ?? []);
  return error === null ? chosen : [...chosen, namelessHeader(error.replace(GENERATED_IN_ERROR, ""))];
}

/** Returns null if nothing of the header is searched. */
function searchedPartOf(header: RecordHeader, text: string): RecordHeader | null {
  const { name } = header;
  const isLongText = text.length >= LONG_TEXT_LENGTH;
  if (NAME_HEADERS.has(name)) {
    const chosen = chosenPartOfId(textOf(header));
    return namelessHeader(isLongText ? chosen : chosen.replace(DIGEST, ""));
  }
  // An SQS `MessageId` is random, so only a text that is all of it finds it.
  if (name === SQS_ID_HEADER) return textOf(header) === text ? namelessHeader(text) : null;
  if (name === SQS_TYPES_HEADER || !isUserHeader(name)) return null;
  if (isLongText) return header;
  if (name === "baggage") return namelessHeader(textOf(header).replace(GENERATED_IN_BAGGAGE, ""));
  return TRACE_HEADERS.some((form) => form.test(name)) ? null : header;
}

/** Returns the part of an id that the sender has chosen, without what was generated. */
function chosenPartOfId(id: string): string {
  if (EDITED_LETTER_ID.test(id)) return "";
  return LISTED_CHILD_ID.exec(id)?.[1] ?? id.replace(GENERATED_START, "");
}

function textOf({ value }: RecordHeader): string {
  return value === null ? "" : Buffer.from(value).toString();
}

function namelessHeader(text: string): RecordHeader {
  return { name: "", value: Buffer.from(text) };
}
