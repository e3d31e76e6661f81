/** Decides how a plain body, which has neither of Pico's batch formats, is divided into records. */
import { isJsonLinesMime, isJsonMime, mimeOf, OCTET_STREAM } from "../../../../lib/encoding/mime.ts";
import { PicoError } from "../../../../lib/errors.ts";
import type { Feature } from "../../../../metadata/commands/features.ts";
import type { FieldNames } from "../../../../services/values/record-fields.ts";
import { PICO_HEADERS } from "../../../../wire/header-names.ts";
import type { QueryParameters } from "../../../../wire/query.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import { EVENT_TIME_FIELD_PARAMETER, KEY_FIELD_PARAMETER, SPLIT_PARAMETER } from "../../../../wire/split-parameters.ts";
import type { AppendTarget, AppendTargets } from "../../pipeline/append-target.ts";
import { type Exchange, queryOf } from "../../server/exchange.ts";
import { isFromShipper } from "./shippers.ts";

/** A record for each line, for each element of an array or object of a sequence, or for the whole body. */
export type Framing = "lines" | "elements" | "whole";

/** What a request says about its body. */
export interface PlainRequest {
  readonly mime: string;
  readonly isFromShipper: boolean;
  /** A header gives the whole body one key. */
  readonly hasKey: boolean;
  readonly hasMessageId: boolean;
  /** Null if the parameter is absent. */
  readonly split: boolean | null;
  /** Null if no field is named. */
  readonly fields: FieldNames | null;
}

const PARAMETERS = [SPLIT_PARAMETER, KEY_FIELD_PARAMETER, EVENT_TIME_FIELD_PARAMETER];
/** Saves other appends a second parse of their query. */
const HAS_PARAMETER = new RegExp(PARAMETERS.join("|"));

/** Throws `bad_request`. */
export function readPlainRequest(exchange: Exchange): PlainRequest {
  const { headers, method } = exchange;
  const query = queryOf(exchange);
  const keyField = readFieldName(query, KEY_FIELD_PARAMETER);
  const eventTimeField = readFieldName(query, EVENT_TIME_FIELD_PARAMETER);
  return {
    mime: mimeOf(headers["content-type"] ?? ""),
    isFromShipper: isFromShipper(headers),
    hasKey: headers[PICO_HEADERS.key] !== undefined,
    hasMessageId: Boolean(headers[PICO_HEADERS.messageId]),
    // The content type of a create is that of the stream, so only the parameter splits its body.
    split: readSplit(query) ?? (method === "PUT" ? false : null),
    fields: keyField === null && eventTimeField === null ? null : { keyField, eventTimeField },
  };
}

/** Whether the body is split, or would be for some stream. */
export function mayBeSplit({ mime, isFromShipper, split, fields }: PlainRequest): boolean {
  return split ?? (isJsonLinesMime(mime) || isFromShipper || fields !== null);
}

/** Whether a body without records succeeds, as the batch of a script that sends on a timer should. Other empty bodies are probably mistakes. */
export function mayBeEmpty(exchange: Exchange): boolean {
  const { mime, split } = readPlainRequest(exchange);
  return split ?? isJsonLinesMime(mime);
}

/** `target` may be null only if it does not matter: if the parameter decides, or `mayBeSplit` is false. */
export function framingOf(request: PlainRequest, target: AppendTarget | null): Framing {
  const isSplit = request.split ?? (target !== null && isSplitByDefault(request, target));
  return isSplit ? splitFramingOf(request) : "whole";
}

export function splitFramingOf({ mime }: PlainRequest): Framing {
  return isJsonLinesMime(mime) ? "lines" : "elements";
}

function isSplitByDefault(request: PlainRequest, target: AppendTarget): boolean {
  const { mime, isFromShipper, fields } = request;
  if (isMeantAsOneRecord(request, target)) return false;
  if (isJsonLinesMime(target.mime)) return isFromShipper || fields !== null;
  // A stream without a type of its own may become one of JSON, or get typed columns, at any time.
  const takesJson = isJsonMime(target.mime) || target.mime === OCTET_STREAM;
  if (isJsonLinesMime(mime)) return takesJson;
  if (!isFromShipper) return false;
  // A shipper may send lines of JSON as plain text. Whatever else it sends to a stream of JSON must be refused, and not stored as one record.
  return isJsonMime(mime) ? takesJson : isJsonMime(target.mime) || target.expectsObjects;
}

/**
 * Of several records with one key, compaction keeps only the last, even if it is turned on later. Of several with one message id, a queue
 * keeps only the first. A shipper's headers are the same for all its batches, so its key does not name one of them.
 */
function isMeantAsOneRecord({ fields, hasKey, hasMessageId, isFromShipper }: PlainRequest, { isCompacted }: AppendTarget): boolean {
  return fields === null && (hasMessageId || (hasKey && (isCompacted || !isFromShipper)));
}

/** Whether a body that `framingOf` leaves whole is split after all if it has several values, which would make a row of nulls. */
export function splitsSeveralValues(request: PlainRequest, target: AppendTarget): boolean {
  return request.split === null && target.expectsObjects && isJsonLinesMime(target.mime) && !isMeantAsOneRecord(request, target);
}

/** Returns the feature that the stream's owner must have, or null. An older one would store the body as one record, without its fields. */
export function featureOfAppend(exchange: Exchange, targets: AppendTargets): Feature | null {
  if ((exchange.method !== "POST" && exchange.method !== "PUT") || exchange.name === null) return null;
  const request = readPlainRequest(exchange);
  const target = targets(exchange.name);
  if (request.fields !== null || framingOf(request, target) !== "whole") return "splitAppends";
  // The body is not read yet. With any other type it is probably one value, which need not wait for an upgrade.
  return target !== null && isJsonLinesMime(request.mime) && splitsSeveralValues(request, target) ? "splitAppends" : null;
}

/** Throws `bad_request` if the request has one of the parameters. `what` names its body, which is not a plain one. */
export function rejectPlainParameters(exchange: Exchange, what: string): void {
  if (!HAS_PARAMETER.test(exchange.rawQuery)) return;
  const query = queryOf(exchange);
  const name = PARAMETERS.find((each) => query.get(each) !== undefined);
  if (name === undefined) return;
  throw new PicoError("bad_request", `parameter ${name} does not apply to ${what}; leave it out, or send JSON lines`, { what: name });
}

function readSplit(query: QueryParameters): boolean | null {
  const text = query.get(SPLIT_PARAMETER);
  if (text === undefined) return null;
  if (text !== "true" && text !== "false") throw invalidField("parameter", SPLIT_PARAMETER, "true or false", text);
  return text === "true";
}

function readFieldName(query: QueryParameters, parameter: string): string | null {
  const name = query.get(parameter);
  if (name === "") throw invalidField("parameter", parameter, "the name of a field, such as id or user.id", name);
  return name ?? null;
}
