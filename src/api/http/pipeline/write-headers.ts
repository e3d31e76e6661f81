/**
 * The HTTP rules that apply to the headers of every PUT and POST, before a protocol reads them.
 *
 * HTTP joins repeated headers with commas, and `fetch` does the same when a program sets one header in two spellings. Taken
 * literally, the joined value would be another content type, or a flag that is not set.
 */

import { mimeOf } from "../../../lib/encoding/mime.ts";
import { PicoError } from "../../../lib/errors.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../../wire/header-names.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";

/** Splits at commas outside quoted strings. */
const LIST_MEMBER = /(?:"(?:[^"\\]|\\.)*"?|[^,"])+/g;

const VALIDATION_HEADERS = [PICO_HEADERS.schemaValidate, DURABLE_STREAMS_HEADERS.schemaValidate] as const;

/** Collapses a repeated content type or close flag in place. Throws `bad_request` if the values disagree, and for a partial write. */
export function normalizeWriteHeaders(exchange: Exchange, closedHeader: string): void {
  const headers: Record<string, string | undefined> = exchange.headers;
  if (headers["content-range"] !== undefined) {
    throw new PicoError("bad_request", "header Content-Range is not supported: send the whole body, and use POST to append", {
      what: "content-range",
    });
  }
  collapse(headers, "content-type", mimeOf);
  collapse(headers, closedHeader, (value) => value.toLowerCase());
}

/** Throws `bad_request` for either protocol's header, because its sender would rely on records that nothing has validated. */
export function rejectSchemaValidation(headers: HeaderRecord): void {
  for (const name of VALIDATION_HEADERS) {
    if (!isFlagSet(headers[name])) continue;
    const problem = `header ${name} requests a feature that this server does not support`;
    throw new PicoError("bad_request", `${problem}; leave it out, and validate records before you append them`, { what: name });
  }
}

function collapse(headers: Record<string, string | undefined>, name: string, meaningOf: (value: string) => string): void {
  const joined = headers[name];
  if (joined === undefined || !joined.includes(",")) return;
  const values = (joined.match(LIST_MEMBER) ?? []).map((value) => value.trim()).filter((value) => value !== "");
  // A comma inside an unquoted parameter, as in `video/webm;codecs=vp8,opus` from MediaRecorder, does not start a new type.
  const repeated = name === "content-type" ? values.filter((value) => mimeOf(value).includes("/")) : values;
  if (repeated.length < 2) return;
  if (new Set(repeated.map(meaningOf)).size > 1) throw invalidField("header", name, "sent once, or repeated with the same value", joined);
  headers[name] = repeated.at(-1);
}
