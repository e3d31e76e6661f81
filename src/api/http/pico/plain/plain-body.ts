/** Turns a plain body, which has neither of Pico's batch formats, into one record or many. */
import { SUBJECT_HEADER } from "../../../../domain/auth/subject-header.ts";
import type { NewRecords } from "../../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../../engine/records/record.ts";
import type { MaybePromise } from "../../../../lib/async/maybe-promise.ts";
import { parseBody, type Steps, type WorkQueue } from "../../../../lib/async/work-queue.ts";
import { OPEN_BRACE, OPEN_BRACKET } from "../../../../lib/encoding/ascii.ts";
import { mimeOf } from "../../../../lib/encoding/mime.ts";
import { invalidBody, PicoError } from "../../../../lib/errors.ts";
import type { StreamService } from "../../../../services/streams/stream-service.ts";
import { PICO_HEADERS } from "../../../../wire/header-names.ts";
import { titleCase } from "../../../../wire/schema-check.ts";
import { EVENT_TIME_FIELD_PARAMETER, KEY_FIELD_PARAMETER } from "../../../../wire/split-parameters.ts";
import { findBatchShape, firstTokenOf } from "../../codec/json-ranges.ts";
import type { AppendTarget, AppendTargets } from "../../pipeline/append-target.ts";
import type { Exchange } from "../../server/exchange.ts";
import type { RequestBodies } from "../../server/request-body.ts";
import { RECORD_BYTES, withPermit } from "../../server/request-permits.ts";
import { framingOf, mayBeSplit, type PlainRequest, readPlainRequest } from "./framing.ts";
import { buildSplitRecords, packSplitRecords, type RecordOptions, splitRecordsMax } from "./split-records.ts";

export interface PlainBodyDeps {
  readonly work: WorkQueue;
  readonly bodies: Pick<RequestBodies, "bytesMax">;
  readonly service: Pick<StreamService, "head">;
  readonly appendTargets: AppendTargets;
}

/** The body as one record, with what the request's headers say about it. */
export type WholeRecord = NewRecord & { readonly body: Uint8Array };

/** The shortest record is one digit, and a separator follows it. */
const BODY_BYTES_PER_RECORD_MIN = 2;

/** `name` may be the hidden one of a topic's segment. Throws `bad_request` or `payload_too_large`, and `not_found` for a missing stream. */
export function decodePlainBody(deps: PlainBodyDeps, exchange: Exchange, name: string, whole: WholeRecord): MaybePromise<NewRecords> {
  const request = readPlainRequest(exchange);
  const targetName = exchange.name ?? name;
  const target = deps.appendTargets(targetName);
  if (target !== null || request.split !== null || !mayBeSplit(request)) return decodeFor(deps, exchange, request, target, whole);
  // Another node may have just created the stream. This brings the view up to date, and fails as the append would if there is none.
  return Promise.resolve(deps.service.head(name)).then(({ settings }) => {
    const found = deps.appendTargets(targetName) ?? { mime: mimeOf(settings.contentType), expectsObjects: false };
    return decodeFor(deps, exchange, request, found, whole);
  });
}

function decodeFor(
  deps: PlainBodyDeps,
  exchange: Exchange,
  request: PlainRequest,
  target: AppendTarget | null,
  whole: WholeRecord,
): MaybePromise<NewRecords> {
  const { split, fields } = request;
  const framing = framingOf(request, target);
  const mustBeOneEvent = split === null && target?.expectsObjects === true;
  if (framing === "whole" && fields === null) {
    return mustBeOneEvent && startsLikeJson(whole.body) ? parseBody(deps.work, whole.body, () => refuseBatch(whole)) : [whole];
  }
  checkHeaders(exchange, request);
  const subject = exchange.grant?.subject ?? null;
  const options: RecordOptions = {
    framing,
    bytesMax: deps.bodies.bytesMax,
    refusesArrayLines: framing === "lines" && (mustBeOneEvent || (split === null && request.isFromShipper)),
    shared: whole,
    fields,
    subjectBytes: subject === null ? 0 : SUBJECT_HEADER.length + Buffer.byteLength(subject),
  };
  const hasOnlyBodies = fields === null && subject === null && whole.key === null && whole.eventTimeMs === undefined;
  if (hasOnlyBodies && whole.headers.length === 0) return parseBody(deps.work, whole.body, (body) => packSplitRecords(body, options));
  return buildWithPermit(deps, exchange, whole.body, options);
}

/** The number of records is known only afterwards, so the permit is for the most that the body can have. */
async function buildWithPermit(deps: PlainBodyDeps, exchange: Exchange, body: Uint8Array, options: RecordOptions): Promise<NewRecords> {
  const countMax = options.framing === "whole" ? 1 : Math.min(body.length / BODY_BYTES_PER_RECORD_MIN, splitRecordsMax(options.bytesMax));
  const records = await withPermit(exchange, decodePlainBody, Math.ceil(countMax) * RECORD_BYTES, () =>
    parseBody(deps.work, body, (bytes) => buildSplitRecords(bytes, options)),
  );
  exchange.permit?.resize(records.length * RECORD_BYTES);
  // A queue would drop all but the first as duplicates.
  if (records.length > 1 && exchange.headers[PICO_HEADERS.messageId]) {
    throw invalidHeader(
      PICO_HEADERS.messageId,
      `names one record, but the body has ${records.length}; send a JSON batch with an id in each`,
    );
  }
  return records;
}

function startsLikeJson(body: Uint8Array): boolean {
  const first = firstTokenOf(body);
  return first === OPEN_BRACE || first === OPEN_BRACKET;
}

/** Returns the one record, unless its body looks like a batch. */
function* refuseBatch(whole: WholeRecord): Steps<NewRecords> {
  const shape = yield* findBatchShape(whole.body);
  if (shape === null) return [whole];
  const problem = shape === "array" ? "is a JSON array" : "has several JSON values";
  const remedy = `add ?split=true to store each ${shape === "array" ? "element" : "value"} as a record, or ?split=false to store one record`;
  throw invalidBody(`body ${problem}, which as one record would leave all typed columns null; ${remedy}`);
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
