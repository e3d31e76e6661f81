/** Turns a plain body, which has neither of Pico's batch formats, into one record or many. */
import { SUBJECT_HEADER } from "../../../../domain/auth/subject-header.ts";
import type { NewRecords } from "../../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../../engine/records/record.ts";
import type { MaybePromise } from "../../../../lib/async/maybe-promise.ts";
import { parseBody, type WorkQueue } from "../../../../lib/async/work-queue.ts";
import { OPEN_BRACE, OPEN_BRACKET } from "../../../../lib/encoding/ascii.ts";
import { isJsonMime, mimeOf } from "../../../../lib/encoding/mime.ts";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import { isCompacted } from "../../../../metadata/commands/stream-options.ts";
import type { EventTimeRules } from "../../../../services/streams/event-time-rules.ts";
import type { StreamService } from "../../../../services/streams/stream-service.ts";
import { PICO_HEADERS } from "../../../../wire/header-names.ts";
import { titleCase } from "../../../../wire/schema-check.ts";
import { EVENT_TIME_FIELD_PARAMETER, KEY_FIELD_PARAMETER } from "../../../../wire/split-parameters.ts";
import { type BatchShape, findBatchShape, firstTokenOf } from "../../codec/json-ranges.ts";
import { type AppendTarget, type AppendTargets, newTarget } from "../../pipeline/append-target.ts";
import type { Exchange } from "../../server/exchange.ts";
import type { RequestBodies } from "../../server/request-body.ts";
import { RECORD_BYTES, withPermit } from "../../server/request-permits.ts";
import {
  type Framing,
  framingOf,
  mayBeSplit,
  type PlainRequest,
  readPlainRequest,
  splitFramingOf,
  splitsSeveralValues,
} from "./framing.ts";
import { buildSplitRecords, canPack, packSplitRecords, type RecordOptions, splitRecordsMax } from "./split-records.ts";

export interface PlainBodyDeps {
  readonly work: WorkQueue;
  readonly bodies: Pick<RequestBodies, "bytesMax">;
  readonly service: Pick<StreamService, "head">;
  readonly appendTargets: AppendTargets;
  readonly eventTimes: Pick<EventTimeRules, "checkFor">;
}

/** The body as one record, with what the request's headers say about it. */
export type WholeRecord = NewRecord & { readonly body: Uint8Array };

/** A plain body, and where it goes. */
interface PlainAppend {
  readonly exchange: Exchange;
  readonly name: string;
  readonly request: PlainRequest;
  /** Null only if the stream is not in this node's view, and `mayBeSplit` is false. */
  readonly target: AppendTarget | null;
  readonly whole: WholeRecord;
}

/** The shortest record is one digit, and a separator follows it. */
const BODY_BYTES_PER_RECORD_MIN = 2;

/** `name` may be the hidden one of a topic's segment. Throws `bad_request` or `payload_too_large`, and `not_found` for a missing stream. */
export function decodePlainBody(deps: PlainBodyDeps, exchange: Exchange, name: string, whole: WholeRecord): MaybePromise<NewRecords> {
  const request = readPlainRequest(exchange);
  const targetName = exchange.name ?? name;
  const decode = (target: AppendTarget | null) => decodeFor(deps, { exchange, name, request, target, whole });
  const target = deps.appendTargets(targetName);
  if (target !== null || !mayBeSplit(request)) return decode(target);
  if (exchange.method === "PUT") return decode(newTarget(request.mime, exchange.headers));
  // Another node may have just created the stream. This brings the view up to date, and fails as the append would if there is none.
  return Promise.resolve(deps.service.head(name)).then(({ settings }) => {
    const found = deps.appendTargets(targetName);
    return decode(found ?? { mime: mimeOf(settings.contentType), expectsObjects: false, isCompacted: isCompacted(settings) });
  });
}

function decodeFor(deps: PlainBodyDeps, append: PlainAppend): MaybePromise<NewRecords> {
  const { request, target, whole } = append;
  const framing = framingOf(request, target);
  if (framing !== "whole" || request.fields !== null) return decodeValues(deps, append, framing);
  if (target === null || !mustBeOneEvent(append) || !startsLikeJson(whole.body)) return [whole];
  const decodeShape = (shape: BatchShape | null): MaybePromise<NewRecords> => {
    if (shape === null) return [whole];
    if (shape === "sequence" && splitsSeveralValues(request, target)) return decodeValues(deps, append, splitFramingOf(request));
    throw batchAsOneRecord(shape);
  };
  const shape = parseBody(deps.work, whole.body, findBatchShape);
  return shape instanceof Promise ? shape.then(decodeShape) : decodeShape(shape);
}

/** Whether each record must be an object, because it fills typed columns and no parameter says otherwise. */
function mustBeOneEvent({ request, target }: PlainAppend): boolean {
  return request.split === null && target?.expectsObjects === true;
}

function decodeValues(deps: PlainBodyDeps, append: PlainAppend, framing: Framing): MaybePromise<NewRecords> {
  const { exchange, name, request, target, whole } = append;
  const { split, fields } = request;
  checkHeaders(exchange, request);
  const subject = exchange.grant?.subject ?? null;
  const takesOnlyObjects = framing !== "whole" && target?.expectsObjects === true;
  const options: RecordOptions = {
    framing,
    bytesMax: deps.bodies.bytesMax,
    refusesArrayLines: framing === "lines" && (takesOnlyObjects || (split === null && request.isFromShipper)),
    takesOnlyObjects,
    endsLines: framing !== "whole" && target !== null && !isJsonMime(target.mime),
    shared: whole,
    fields,
    checkTime: deps.eventTimes.checkFor(name),
    subjectBytes: subject === null ? 0 : SUBJECT_HEADER.length + Buffer.byteLength(subject),
  };
  const hasOnlyBodies = fields === null && subject === null && whole.key === null && whole.eventTimeMs === undefined;
  if (hasOnlyBodies && whole.headers.length === 0 && canPack(options)) {
    return parseBody(deps.work, whole.body, (body) => packSplitRecords(body, options));
  }
  return buildWithPermit(deps, append, options);
}

/** The number of records is known only afterwards, so the permit is for the most that the body can have. */
async function buildWithPermit(deps: PlainBodyDeps, append: PlainAppend, options: RecordOptions): Promise<NewRecords> {
  const { exchange, request, target } = append;
  const { body } = append.whole;
  const countMax = options.framing === "whole" ? 1 : Math.min(body.length / BODY_BYTES_PER_RECORD_MIN, splitRecordsMax(options.bytesMax));
  const records = await withPermit(exchange, decodePlainBody, Math.ceil(countMax) * RECORD_BYTES, () =>
    parseBody(deps.work, body, (bytes) => buildSplitRecords(bytes, options)),
  );
  exchange.permit?.resize(records.length * RECORD_BYTES);
  // A queue would drop all but the first as duplicates.
  if (records.length > 1 && request.hasMessageId) {
    throw invalidHeader(
      PICO_HEADERS.messageId,
      `names one record, but the body has ${records.length}; send a JSON batch with an id in each`,
    );
  }
  if (records.length > 1 && request.hasKey && target?.isCompacted === true) {
    const problem = `gives ${records.length} records one key, so compaction would keep only the last`;
    throw invalidHeader(PICO_HEADERS.key, `${problem}; use ${KEY_FIELD_PARAMETER} instead, or ?split=false to store one record`);
  }
  return records;
}

function startsLikeJson(body: Uint8Array): boolean {
  const first = firstTokenOf(body);
  return first === OPEN_BRACE || first === OPEN_BRACKET;
}

function batchAsOneRecord(shape: BatchShape): PicoError {
  const problem = shape === "array" ? "is a JSON array" : "has several JSON values";
  const remedy = `add ?split=true to store each ${shape === "array" ? "element" : "value"} as a record, or ?split=false to store one record`;
  return invalidBody(`body ${problem}, which as one record would leave all typed columns null; ${remedy}`);
}

function checkHeaders({ headers }: Exchange, { fields, mime }: PlainRequest): void {
  if (typeof fields?.keyField === "string" && headers[PICO_HEADERS.key] !== undefined) {
    throw invalidHeader(PICO_HEADERS.key, `and parameter ${KEY_FIELD_PARAMETER} are mutually exclusive; send only one`);
  }
  if (typeof fields?.eventTimeField === "string" && headers[PICO_HEADERS.eventTime]) {
    throw invalidHeader(PICO_HEADERS.eventTime, `and parameter ${EVENT_TIME_FIELD_PARAMETER} are mutually exclusive; send only one`);
  }
  // Older releases of Fluent Bit send this by default.
  if (mime === "application/msgpack") {
    throw invalidHeader("content-type", `is ${mime}, but the records must be JSON; in Fluent Bit, set format to json_lines`);
  }
}

function invalidHeader(header: string, problem: string): PicoError {
  return new PicoError("bad_request", `header ${titleCase(header)} ${problem}`, { what: header });
}
