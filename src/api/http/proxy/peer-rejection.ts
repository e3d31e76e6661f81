/** Tells a node's own 503, after which a request has had no effect, from that of a gateway, which may have delivered the request. */

import { decodeUtf8 } from "../../../lib/bytes.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { PicoError } from "../../../lib/errors.ts";
import { tryParseBoundedJson } from "../../../wire/bounded-json.ts";
import { SUBCODE_HEADER } from "../../../wire/header-names.ts";

/** The codes of streams, of groups and of subscriptions. */
const UNAVAILABLE_CODES: readonly unknown[] = ["unavailable", "coordinator_unavailable", "UNAVAILABLE"];

/** The client gets `response` unless the request is repeated. */
export class PeerRejection extends PicoError {
  constructor(readonly response: Response) {
    super("unavailable", "another node has rejected the request", {
      retryAfterSeconds: Number(response.headers.get("retry-after")),
      ...(response.headers.get(SUBCODE_HEADER) === "overloaded" ? { subcode: "overloaded" } : {}),
    });
  }
}

export function isPeerRejection(method: string, { status, headers }: Response, body: Uint8Array): boolean {
  if (status !== 503 || !headers.has("retry-after")) return false;
  // It has no body to check, and no effect in any case.
  if (method === "HEAD") return true;
  const document = tryParseBoundedJson(decodeUtf8(body) ?? "");
  const error = isObject(document) ? document.error : null;
  return UNAVAILABLE_CODES.includes(isObject(error) ? error.code : error);
}
