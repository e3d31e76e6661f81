/** The dashboard has its own copy of the rule for where a text finds a job. Each case here runs against both copies. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { SQS_HEADERS } from "../../src/api/sqs/message-record.ts";
import { runInline } from "../../src/lib/async/work-queue.ts";
import { searchedHeadersOf } from "../../src/services/queues/definitions/filters/searched-headers.ts";
import { textHeader, tickIdOf } from "../../src/services/queues/definitions/record-headers.ts";
import { compileTextSearch } from "../../src/services/search/byte-search.ts";
import { formatCopyId } from "../../src/wire/jobs.ts";

const { isAccidentalMatch } = await import(join(import.meta.dir, "../../public/app/queue/search/finished-record.js"));

const REF = "abc-0-1-1798677346061";
const TRACE_ID = "4bf92f3577b34da6a3ce47110e0e4736";
const TRACEPARENT = `00-${TRACE_ID}-00f067aa0ba902b7-01`;
const DERIVED = "0a4711b2c3d4e5f60a1b2c3d";
const SHA_256 = TRACE_ID.repeat(2);
const UUID = "0a4711b2-c3d4-45f6-8a1b-2c3d4e5f60a1";

interface Job {
  readonly id?: string;
  readonly error?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

function expectFound({ id, error, headers = {} }: Job, text: string, isFound: boolean): void {
  const pairs = Object.entries(headers);
  const sentHeaders = [...pairs, ...(id === undefined ? [] : [["pico-message-id", id] as const])];
  const sent = { key: null, body: null, headers: sentHeaders.map(([name, value]) => textHeader(name, value)) };
  const server = runInline(compileTextSearch(text)({ ...sent, searchedHeaders: searchedHeadersOf(sent, error, text) }));

  const body = JSON.stringify({ id: headers[SQS_HEADERS.id] ?? id, error });
  const dashboard = !isAccidentalMatch({ body, headers: pairs.map(([name, value]) => ({ name, value })) }, text);
  expect({ server, dashboard }).toEqual({ server: isFound, dashboard: isFound });
}

test.each([
  ["order-4711", true],
  [`${REF} charge-4711 0`, true],
  [`${REF} charge 4711`, true],
  [`${REF} 0a1b2c3d4e5f charge-4711 0`, true],
  [`shop-4711 ${SHA_256}`, true],
  ["abc-0-4711-1798677346061 charge 0", false],
  [`${REF} 0a4711b2c3d4 charge 0`, false],
  [`${REF} 0a1b2c3d4e5f charge 4711`, false],
  [`${REF}-${DERIVED}`, false],
  ["abc-0-4711-1798677346061-0a1b2c3d4e5f0a1b2c3d4e5f", false],
  ["dashboard-4711", true],
  ["dashboard-abc-0-4711-1798677346061-1798677347110", false],
  [DERIVED, false],
  [SHA_256, false],
  [`shop ${SHA_256}`, false],
  [tickIdOf(1, 4711, "daily"), false],
  [formatCopyId(1, 4711, 1798677346061), false],
  ["moved-4711-2-3", true],
])("whether an order's number finds the id %j is %j", (id, isFound) => {
  expectFound({ id }, "4711", isFound);
});

test.each([
  ["order", "4711", true],
  ["traceability", "lot 4711", true],
  ["baggage", "sentry-sample_rand=0.5,order=4711", true],
  [SQS_HEADERS.deduplicationId, "order-4711", true],
  ["traceparent", TRACEPARENT, false],
  ["tracestate", "dd=p:00f067aa4711", false],
  ["baggage", `sentry-trace_id=${TRACE_ID},tenant=acme, sentry-sample_rand=0.4711`, false],
  ["X-B3-TraceId", TRACE_ID, false],
  ["b3", `${TRACE_ID}-00f067aa0ba902b7-1`, false],
  ["uber-trace-id", `${TRACE_ID}:00f067aa0ba902b7:0:1`, false],
  ["sentry-trace", `${TRACE_ID}-00f067aa0ba902b7`, false],
  ["x-datadog-parent-id", "5208512171347114711", false],
  [SQS_HEADERS.trace, "Root=1-5759e988-bd862e3fe1be4711994272793", false],
  [SQS_HEADERS.deduplicationId, SHA_256, false],
  [SQS_HEADERS.id, UUID, false],
])("whether an order's number finds the header %s: %s is %j", (name, value, isFound) => {
  expectFound({ headers: { [name]: value } }, "4711", isFound);
});

test.each<[Job, string]>([
  [{ headers: { traceparent: TRACEPARENT } }, TRACE_ID.toUpperCase()],
  [{ headers: { traceparent: TRACEPARENT } }, "00f067aa0ba902b7"],
  [{ headers: { baggage: `sentry-trace_id=${TRACE_ID}` } }, TRACE_ID],
  [{ headers: { [SQS_HEADERS.id]: UUID } }, UUID],
  [{ id: SHA_256 }, SHA_256],
  [{ id: DERIVED }, DERIVED],
])("a whole id finds the job %j", (job, text) => {
  expectFound(job, text, true);
});

test.each([
  ["traceparent", TRACEPARENT, "parent"],
  [SQS_HEADERS.types, '{"cents":"Number"}', "number"],
  [SQS_HEADERS.deduplicationId, "order-7", "duplicat"],
])("a word does not find the header %s, which the sender has not written", (name, value, text) => {
  expectFound({ headers: { [name]: value } }, text, false);
});

test.each([
  ["order 346 declined\n    at charge (pay.ts:7:1)", true],
  ["declined:\norder 346", true],
  ["declined\n    at run (node:async_hooks:346:14)", false],
  ["declined\n  at charge (pay.py:346)", false],
  ["declined\ncharge@https://example.com/pay.js:346:14", false],
  [`the job ${REF} is dead`, false],
])("whether an order's number finds the error %j is %j", (error, isFound) => {
  expectFound({ error }, "346", isFound);
});
