/** The JSON protocol, which current SDKs use. */

import { decodeUtf8 } from "../../../lib/bytes.ts";
import { isObject, tryParseJson } from "../../../lib/encoding/json-value.ts";
import { findJsonExcess } from "../../../wire/bounded-json.ts";
import { SqsError, shown } from "./errors.ts";
import { Input } from "./input.ts";
import { type Protocol, REQUEST_ID_HEADER } from "./protocol.ts";

/** Names the action. A request with this header uses the JSON protocol. */
export const TARGET_HEADER = "x-amz-target";
const TARGET_PREFIX = "AmazonSQS.";
const CONTENT_TYPE = "application/x-amz-json-1.0";
/** Each response gets a copy, which costs less than converting an object. */
const SUCCESS_HEADERS = new Headers({ "content-type": CONTENT_TYPE });
/** A full batch, with ten attributes on each message, has about 700. */
const VALUES_MAX = 10_000;

export const JSON_PROTOCOL: Protocol = {
  decode({ headers }, body) {
    const target = headers[TARGET_HEADER] ?? "";
    if (!target.startsWith(TARGET_PREFIX)) {
      throw new SqsError("InvalidAction", `The target ${shown(target)} is not an action of SQS, the only service of this endpoint.`);
    }
    const text = body.length === 0 ? "{}" : (decodeUtf8(body) ?? "");
    const excess = findJsonExcess(text, VALUES_MAX);
    if (excess !== null) throw new SqsError("SerializationException", `The request body ${excess}.`);
    const members = tryParseJson(text);
    if (!isObject(members)) throw new SqsError("SerializationException", "The request body must be a JSON object in UTF-8.");
    return { action: target.slice(TARGET_PREFIX.length), input: new Input(members) };
  },

  success(_action, output, requestId) {
    const response = new Response(output === null ? "{}" : JSON.stringify(output), { headers: SUCCESS_HEADERS });
    response.headers.set(REQUEST_ID_HEADER, requestId);
    return response;
  },

  failure({ jsonType, code, fault, message, status }, requestId) {
    const headers = { "content-type": CONTENT_TYPE, [REQUEST_ID_HEADER]: requestId, "x-amzn-query-error": `${code};${fault}` };
    return new Response(JSON.stringify({ __type: jsonType, message }), { status, headers });
  },
};
