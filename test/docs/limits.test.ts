/** The tables of sizes and counts that open the page of limits agree with the code. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { MESSAGE_BYTES_MAX as SQS_MESSAGE_BYTES_MAX } from "../../src/api/sqs/queue-attributes.ts";
import { VALUE_BYTES_MAX as RESULT_BYTES_MAX } from "../../src/client/queue/working/job-output.ts";
import { WORK_CONCURRENCY_MAX } from "../../src/client/queue/working/work-options.ts";
import * as limits from "../../src/domain/limits.ts";
import { streamCapacityOf } from "../../src/domain/memory/stream-capacity.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { UNFINISHED_KEYS_MAX, UNFINISHED_REQUESTS_MAX } from "../../src/metadata/apply/erasure-requests.ts";
import { MESSAGE_BYTES_MAX as SCHEDULED_JOB_BYTES_MAX, SCHEDULES_MAX } from "../../src/services/queues/schedules/scheduler.ts";
import { ERASED_KEYS_MAX } from "../../src/wire/erasure.ts";
import * as jobs from "../../src/wire/jobs.ts";
import * as queues from "../../src/wire/queue-settings.ts";

const HOUR_MS = 3_600_000;
const UNITS: Record<string, number> = { bytes: 1, characters: 1, KiB: KIB, MiB: MIB, GiB: 1024 * MIB, hours: HOUR_MS, days: 24 * HOUR_MS };
/** The page gives a round size for a result, and says how far to stay below it. */
const RESULT_MARGIN_BYTES = 256;

const page = readFileSync(new URL("../../docs/reference/limits.md", import.meta.url), "utf8");

function documentedLimits(): Record<string, number> {
  const tables = page.slice(0, page.indexOf("## Four rules"));
  const rows = [...tables.matchAll(/^\| (.+?) \| ([\d,]+) ?(\w*) \|/gm)];
  return Object.fromEntries(
    rows.map(([, what = "", digits = "", unit = ""]) => {
      const factor = unit === "" ? 1 : (UNITS[unit] ?? Number.NaN);
      return [what, Number(digits.replaceAll(",", "")) * factor];
    }),
  );
}

test("each size, count and duration on the page of limits is that of the code", () => {
  expect(documentedLimits()).toEqual({
    "a job or a record, with its key and headers": limits.REQUEST_BYTES_DEFAULT,
    "the same, if you raise `--max-request-size`": limits.REQUEST_BYTES_MAX,
    "a payload": limits.PAYLOAD_BYTES_MAX,
    "a job's result, or one report of its progress": RESULT_BYTES_MAX + RESULT_MARGIN_BYTES,
    "the value of a step or a signal": jobs.STEP_VALUE_BYTES_MAX,
    "the result that a child job gives its parent": jobs.STEP_VALUE_BYTES_MAX,
    "the results of all children of one job": jobs.CALL_RESULTS_BYTES_MAX,
    "the job that a schedule sends": SCHEDULED_JOB_BYTES_MAX,
    "a row of the outbox": limits.OUTBOX_ROW_BYTES_MAX,
    "a message from an SQS client": SQS_MESSAGE_BYTES_MAX,
    "a batch from a Kafka client, by default": limits.KAFKA_BATCH_BYTES_DEFAULT,
    "a job's error text": queues.QUEUE_ERROR_CHARACTERS_MAX,
    "the name of a stream or topic": limits.STREAM_NAME_BYTES_MAX,
    "the name of a queue": queues.QUEUE_NAME_BYTES_MAX,
    "the name of a consumer group": limits.GROUP_NAME_BYTES_MAX,
    "the name of a step or a signal": jobs.STEP_NAME_CHARACTERS_MAX,
    "a job's `id` or `unique` name": queues.QUEUE_MESSAGE_ID_BYTES_MAX,
    "a key in a queue's [list of keys](queues.md#list-keys)": queues.QUEUE_KEY_TEXT_BYTES_MAX,
    "a producer's id": limits.PRODUCER_ID_BYTES_MAX,
    "streams in a cluster whose nodes have 2 GiB": streamCapacityOf(2048 * MIB),
    "partitions of a topic": limits.PARTITIONS_MAX,
    "active segments of an elastic topic": limits.TOPIC_SEGMENTS_MAX,
    "records in one append of the Pico protocol": limits.BATCH_RECORDS_MAX,
    "headers of a record in that append": limits.RECORD_HEADERS_MAX,
    "payloads in one append": limits.BATCH_PAYLOADS_MAX,
    "keys in one request for an erasure": ERASED_KEYS_MAX,
    "unfinished requests for erasures of one stream or topic": UNFINISHED_REQUESTS_MAX,
    "keys in those requests": UNFINISHED_KEYS_MAX,
    "values in the JSON of a request": limits.JSON_VALUES_MAX,
    "levels of nesting in that JSON": limits.JSON_DEPTH_MAX,
    "producers that a stream, partition or segment remembers": limits.PRODUCER_SLOTS_MAX,
    "live reads on a node": limits.WAITERS_MAX,
    "members of a consumer group": limits.GROUP_MEMBERS_MAX,
    "offsets of a group": limits.GROUP_OFFSETS_MAX,
    "jobs that one worker runs at a time": WORK_CONCURRENCY_MAX,
    "jobs in one [batch](../guides/workers.md#handle-jobs-in-batches)": queues.QUEUE_RECEIVE_MAX,
    "schedules of a queue": SCHEDULES_MAX,
    "steps of a job": jobs.STEP_RECORDS_MAX,
    "children in one `callEach`": jobs.CALL_CHILDREN_MAX,
    "unfinished children of a job": jobs.OPEN_CHILDREN_MAX,
    "the delay of a job": queues.QUEUE_DELAY_MS_MAX,
    "the pause of a key": queues.QUEUE_DELAY_MS_MAX,
    "a lease": queues.QUEUE_LEASE_MS_MAX,
  });
});
