/** Converts the hand-written operations of the stream protocols to OpenAPI paths. They are not Elysia routes. */

import type { OperationSpec, ResponseSpec } from "../../../api/http/routes/framework/operation-spec.ts";
import { type Json, mapValues, type Paths } from "./admin-paths.ts";
import type { StreamOperation } from "./streams/shared.ts";

const UNAUTHENTICATED = "Auth is on, and the token is missing, unknown, revoked, expired, or for another listener";

export function streamPaths(operations: readonly StreamOperation[]): Paths {
  const paths: Paths = {};
  for (const { path, method, spec } of operations) paths[path] = { ...paths[path], [method.toLowerCase()]: toOperation(spec) };
  return paths;
}

function toOperation({ tag, summary, description, parameters, body, responses }: OperationSpec): Json {
  return {
    tags: [tag],
    summary,
    description,
    parameters: parameters?.map((parameter) => (parameter.in === "path" ? { ...parameter, required: true } : parameter)),
    requestBody: body && { description: body.description, required: body.isRequired || undefined, content: body.contents },
    responses: mapValues<ResponseSpec, Json>(withAuthFailures(responses), toResponse),
  };
}

function withAuthFailures(responses: OperationSpec["responses"]): OperationSpec["responses"] {
  const forbidden = responses[403];
  if (forbidden === undefined) return responses;
  const description = `${forbidden.description}. With auth, also if the token does not allow the request`;
  // An operation's 401 has the same format as its 403.
  const unauthenticated: ResponseSpec = { ...forbidden, description: UNAUTHENTICATED, example: undefined, headers: {} };
  return { 401: unauthenticated, ...responses, 403: { ...forbidden, description } };
}

function toResponse({ description, schema, example, contentType = "application/json", contents, headers }: ResponseSpec): Json {
  return {
    description,
    headers: headers && mapValues(headers, ({ isRequired, ...header }) => ({ ...header, required: isRequired || undefined })),
    content: schema === undefined ? contents : { ...contents, [contentType]: { schema, example } },
  };
}
