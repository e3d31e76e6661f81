/**
 * The record of a kept job. Pure.
 *
 * It is the job's own record, with the same key, headers, body and event time, so that keeping a job parses nothing.
 * These headers follow the job's:
 *
 * 1. If the job has a key, the header that tells an erasure where the job was sent (`originsHeaderOf`).
 * 2. If the job had steps, `pico-kept-steps`, which has one stored step (`workflows/steps/step-format.ts`) on each line.
 * 3. `pico-kept`, which is a JSON array (`StoredEnding`).
 *
 * A job of which only the ending is kept (`isKeptWithoutContent`) has no body or event time, and only the headers that lookups need. It keeps its
 * key, by which an erasure finds its id.
 *
 * A sender can give a job headers of any name, so ours are known by their positions, counted from the last.
 */
import { RECORD_HEADERS_MAX } from "../../../../domain/limits.ts";
import type { NewRecord, RecordHeader, StoredRecord } from "../../../../engine/records/record.ts";
import { utf8Decoder } from "../../../../lib/bytes.ts";
import { MIB } from "../../../../lib/units.ts";
import { isUserHeader } from "../../../../wire/header-inheritance.ts";
import { JOB_HEADERS, type JobOrigin, MOVE_HEADERS, SQS_ID_HEADER } from "../../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../../wire/queue-settings.ts";
import { isKeptWithoutContent } from "../../core/endings/finished-jobs.ts";
import type { KeptJob, KeptOutcome, SentJob } from "../../definitions/queue-service.ts";
import { originsHeaderOf } from "../../definitions/record-headers.ts";
import type { FinishedRow } from "../../state/format/record.ts";
import type { CopiedSteps } from "./kept-steps.ts";

const VERSION = 1;
const ENDING_HEADER = "pico-kept";
const STEPS_HEADER = "pico-kept-steps";
const ADDED_HEADERS_MAX = 3;
/** A larger body is left out, so that a few jobs cannot push out all others. */
const BODY_BYTES_MAX = MIB;
const LOOKUP_HEADERS: ReadonlySet<string> = new Set([
  MESSAGE_HEADERS.messageId,
  JOB_HEADERS.output,
  SQS_ID_HEADER,
  ...Object.values(MOVE_HEADERS),
]);

/** What few jobs have. */
type Details = Pick<KeptJob, "error" | "failedStep" | "takenBy" | "bodyOmitted" | "hasSteps" | "stepsOmitted">;

/** `segmentId` is null if the source was a plain stream, and `startedAtMs` is 0 if the job was never delivered. */
type StoredEnding = [
  version: number,
  segmentId: number | null,
  offset: number,
  sentAtMs: number,
  outcome: KeptOutcome,
  attempts: number,
  startedAtMs: number,
  endedAtMs: number,
  details?: Details,
];

/** `row` says how the job has ended, which must be with a `KeptOutcome`. */
export function toKeptRecord(source: string, { record, segmentId }: SentJob, row: FinishedRow, steps: CopiedSteps | undefined): NewRecord {
  const { key, offset, timestampMs, eventTimeMs } = record;
  const hasContent = !isKeptWithoutContent(row.outcome);
  const headers = headersThatFit(hasContent ? record.headers : record.headers.filter(({ name }) => LOOKUP_HEADERS.has(name)));
  if (key !== null) headers.push(originsHeaderOf(source, { segmentId: segmentId ?? 0, offset, timestampMs }, record));
  if (steps !== undefined) headers.push({ name: STEPS_HEADER, value: Buffer.from(steps.texts.join("\n")) });

  // A payload belongs to the source, and is deleted with the job's record there.
  const omitsBody = !hasContent || record.isReference === true || (record.body?.length ?? 0) > BODY_BYTES_MAX;
  const position = `${segmentId},${offset},${timestampMs}`;
  const ending = `"${row.outcome}",${row.attempts},${row.startedAtMs},${row.endedAtMs}`;
  headers.push({ name: ENDING_HEADER, value: Buffer.from(`[${VERSION},${position},${ending}${formatDetails(row, steps, omitsBody)}]`) });
  return { key, headers, body: omitsBody ? null : record.body, eventTimeMs: hasContent ? eventTimeMs : undefined };
}

/** Returns a copy that leaves room for the added headers. The queue's own headers, such as the id, are the last to go. */
function headersThatFit(headers: readonly RecordHeader[]): RecordHeader[] {
  const countMax = RECORD_HEADERS_MAX - ADDED_HEADERS_MAX;
  if (headers.length <= countMax) return headers.slice();
  const { user = [], own = [] } = Object.groupBy(headers, ({ name }) => (isUserHeader(name) ? "user" : "own"));
  return [...user.slice(0, Math.max(0, countMax - own.length)), ...own.slice(-countMax)];
}

/** Returns the last column with its comma, or nothing if there are no details. */
function formatDetails(
  { outcome, error, failedStep, duplicateOf }: FinishedRow,
  steps: CopiedSteps | undefined,
  omitsBody: boolean,
): string {
  if (outcome === "succeeded" && steps === undefined && !omitsBody) return "";
  // The error of an earlier attempt would make a job that has succeeded look like a failure.
  const showsError = outcome === "cancelled";
  const details: Details = {
    ...(showsError && error !== null && { error }),
    ...(showsError && failedStep !== null && { failedStep }),
    ...(outcome === "taken" && duplicateOf !== null && { takenBy: duplicateOf }),
    ...(omitsBody && { bodyOmitted: true }),
    ...(steps !== undefined && { hasSteps: true }),
    ...(steps?.isPartial === true && { stepsOmitted: true }),
  };
  return `,${JSON.stringify(details)}`;
}

/** Returns null for a record of a later version. The job shares the record's memory. */
export function fromKeptRecord({ key, headers, body, eventTimeMs }: StoredRecord): KeptJob | null {
  const stored: StoredEnding = JSON.parse(utf8Decoder.decode(headers.at(-1)?.value ?? undefined));
  if (stored[0] !== VERSION) return null;
  const [, segmentId, offset, timestampMs, outcome, attempts, startedAtMs, endedAtMs, details = {}] = stored;
  const addedCount = 1 + (details.hasSteps === true ? 1 : 0) + (key === null ? 0 : 1);
  const origin: JobOrigin = { segmentId: segmentId ?? 0, offset, timestampMs };
  return {
    record: { offset, timestampMs, key, headers: headers.slice(0, -addedCount), body, eventTimeMs },
    segmentId,
    origin,
    outcome,
    attempts,
    ...(startedAtMs > 0 && { startedAtMs }),
    endedAtMs,
    ...details,
  };
}

/** Returns the text of each step in a kept job's record. */
export function stepsOfKeptRecord(record: StoredRecord): string[] {
  if (fromKeptRecord(record)?.hasSteps !== true) return [];
  const lines = utf8Decoder.decode(record.headers.at(-2)?.value ?? undefined);
  return lines === "" ? [] : lines.split("\n");
}
