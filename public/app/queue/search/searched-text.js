/**
 * The parts of a job's id, error and headers in which a text is looked for. This is a copy of the rule in
 * `src/services/queues/definitions/filters/searched-headers.ts`, which explains each pattern. `test/public/searched-text.test.ts` runs both.
 */

const LONG_TEXT_LENGTH = 16;

const TRACE_HEADERS = [
  /^(?:traceparent|tracestate|sqs:trace|x-amzn-trace-id|b3|uber-trace-id|x-cloud-trace-context)$/i,
  /^(?:elastic-apm-traceparent|sentry-trace|_datadog|newrelic)$/i,
  /^(?:x-b3|ot-tracer|x-datadog)-/i,
];
const GENERATED_IN_BAGGAGE = /(?:^|,)\s*sentry-[^,]*/g;
const LISTED_CHILD_ID = /^[0-9a-z]{1,7}-\d+-\d+-\d{13} [0-9a-f]{12} (.*) \d+$/s;
const GENERATED_START = /^(?:moved-\d+-\d+-\d{13}$|tick-\d+-\d+-|[0-9a-z]{1,7}-\d+-\d+-\d{13}(?: |-[0-9a-f]{24}$))/;
const EDITED_LETTER_ID = /^dashboard-[0-9a-z]{1,7}-\d+-\d+-\d{13}-\d{13}$/;
const DIGEST = /^[0-9a-f]{24}$|(?:^| )[0-9a-f]{64}$/;
const GENERATED_IN_ERROR = /\n(?:[ \t]+at .*|[^@\s]*@.*:\d+$)|\b[0-9a-z]{1,7}-\d+-\d+-\d{13}\b/gm;

/** Takes the members of a finished job, whose record has no header that starts with `pico-`. */
export function searchedTextsOf({ id = "", error = "", headers }, text) {
  // The member `id` of an SQS message is its `MessageId`, for which the header's rule applies.
  const isSqsId = headers.some(({ name, value }) => name === "sqs:id" && value === id);
  return [
    isSqsId ? "" : searchedPartOfId(id, text),
    error.replace(GENERATED_IN_ERROR, ""),
    ...headers.flatMap(({ name, value }) => searchedPartsOfHeader(name, value ?? "", text)),
  ];
}

function searchedPartsOfHeader(name, value, text) {
  if (name === "sqs:deduplication-id") return [searchedPartOfId(value, text)];
  if (name === "sqs:id") return value === text ? [value] : [];
  if (name === "sqs:types") return [];
  if (text.length >= LONG_TEXT_LENGTH) return [name, value];
  if (name === "baggage") return [value.replace(GENERATED_IN_BAGGAGE, "")];
  return TRACE_HEADERS.some((form) => form.test(name)) ? [] : [name, value];
}

function searchedPartOfId(id, text) {
  if (EDITED_LETTER_ID.test(id)) return "";
  const chosen = LISTED_CHILD_ID.exec(id)?.[1] ?? id.replace(GENERATED_START, "");
  return text.length >= LONG_TEXT_LENGTH ? chosen : chosen.replace(DIGEST, "");
}
