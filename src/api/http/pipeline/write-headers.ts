/**
 * The HTTP rules that apply to the headers of every PUT and POST, before a protocol reads them.
 *
 * HTTP joins repeated headers with commas, and `fetch` does the same when a program sets one header in two spellings. Taken
 * literally, the joined value would be another content type, or a flag that is not set.
 */

import { mimeOf } from "../../../lib/encoding/mime.ts";
import { PicoError } from "../../../lib/errors.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Exchange } from "../server/exchange.ts";

/** Splits at commas outside quoted strings. */
const LIST_MEMBER = /(?:"(?:[^"\\]|\\.)*"?|[^,"])+/g;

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
