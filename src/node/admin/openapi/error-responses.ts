/** Error responses that several admin routes declare. */
import { withHeaders } from "@elysiajs/openapi/openapi";
import { Type as t } from "@sinclair/typebox";
import { RATE_LIMITED } from "../../../api/http/routes/framework/operation-spec.ts";
import { ADMIN_BODY_BYTES_MAX } from "../http/json-body.ts";
import { AdminError } from "../schemas/common.ts";
import { response } from "../schemas/response-schema.ts";

export function failure(description: string, exampleMessage: string): typeof AdminError {
  return response(AdminError, description, { error: exampleMessage });
}

/** Any route may return these. */
export const COMMON_FAILURES = {
  401: failure(
    "Auth is on, and the token is missing, unknown, revoked, expired, or lacks the audience `admin`",
    "this server requires a token; send the header Authorization: Bearer TOKEN",
  ),
  403: failure(
    "The token does not allow the request, or it comes from a web page whose origin or host is not allowed (`--admin-cors-origin`, `--allowed-host`)",
    "forbidden: the origin is not allowed; add it with --admin-cors-origin",
  ),
  429: failure(RATE_LIMITED.description, RATE_LIMITED.message),
  500: failure("The node failed; its log has the cause", "the server failed; its log has the cause"),
};

/** The 413 of a route with a JSON body. */
export const BODY_TOO_LARGE = failure(
  "The body is too large",
  `request body has 70000 bytes or more, the limit is ${ADMIN_BODY_BYTES_MAX}`,
);

/** The 400 of a route with a JSON body. */
export function invalidBody(exampleMessage: string): typeof AdminError {
  return failure("The body is not JSON, or does not match the schema", exampleMessage);
}

/** A 503 with `Retry-After`. */
export function unavailable(description: string): typeof AdminError {
  return withHeaders(failure(description, "this node is starting; try again"), {
    "Retry-After": t.Integer({ minimum: 0, description: "Seconds to wait before retrying" }),
  });
}
