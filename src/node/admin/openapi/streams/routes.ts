/** Describes the routes in the table, as one of the stream protocols serves them. */

import {
  type BodySpec,
  type Failure,
  failure,
  type ParameterSpec,
  RATE_LIMITED,
  RETRY_AFTER,
  type ResponseSpec,
} from "../../../../api/http/routes/framework/operation-spec.ts";
import { repeatRuleOf } from "../../../../api/http/routes/framework/repeats.ts";
import type { Responses, Route, RouteFamily } from "../../../../api/http/routes/framework/route.ts";
import { ROUTE_FAMILIES } from "../../../../api/http/routes/table.ts";
import { assert } from "../../../../lib/assert.ts";
import type { ListenerKind } from "../../../../services/ownership/router.ts";
import { REPEAT_STATUS } from "../../../../wire/error-table.ts";
import { pathParameter, type StreamOperation, withRateLimit } from "./shared.ts";

const COMMON_FAILURES: Responses = {
  403: failure("The request's origin is not allowed", "permission_denied", "origin is not allowed; add it with --cors-origin"),
  500: failure("Internal error; a change may or may not have taken effect", "unknown_outcome", "the node stopped"),
  503: failure("Temporarily unavailable; retry later", "unavailable", "this node is stopping", RETRY_AFTER),
};

const REPEAT_FAILURE = failure(
  "The request may have taken effect, and is safe to repeat after `Retry-After`",
  "unknown_outcome",
  "the node stopped",
  RETRY_AFTER,
);

export interface ProtocolDescription {
  readonly listener: ListenerKind;
  readonly basePath: string;
  readonly tag: string;
  /** The responses that every route has. */
  readonly responses: Readonly<Record<number, ResponseSpec>>;
  describeFailure(failure: Failure): ResponseSpec;
}

export function routeOperations(protocol: ProtocolDescription): StreamOperation[] {
  const families = ROUTE_FAMILIES.filter(({ listeners, isInternal }) => listeners.includes(protocol.listener) && isInternal !== true);
  return families.flatMap((family) => family.routes.map((route) => describeRoute(protocol, family, route)));
}

function describeRoute(protocol: ProtocolDescription, family: RouteFamily, route: Route): StreamOperation {
  const { method, summary, description, query, headers = [], body } = route;
  const parameters: ParameterSpec[] = [];
  const path = route.path.replace(/\{(\w+)\}/g, (_, name: string) => {
    const parameter = family.parameters[name];
    assert(parameter !== undefined, `the family of ${route.path} does not declare the parameter ${name}`);
    const segments = parameter.documentedAs ?? [name];
    parameters.push(...segments.map((segment) => pathParameter(segment, parameter)));
    return `{${segments.join("}/{")}}`;
  });
  parameters.push(...Object.entries(query ?? {}).map(([name, spec]) => ({ name, in: "query" as const, ...spec })), ...headers);
  const responses: Record<string, ResponseSpec> = {};
  const ofRepeats: Responses = repeatRuleOf(route) === false ? {} : { [REPEAT_STATUS]: REPEAT_FAILURE };
  for (const [status, response] of Object.entries({ ...commonResponses(protocol, family), ...ofRepeats, ...route.responses })) {
    responses[status] = "code" in response ? describeFailure(protocol, family, response) : response;
  }
  const operation: StreamOperation = {
    path: protocol.basePath + path,
    method,
    spec: {
      tag: family.tag ?? protocol.tag,
      summary,
      description,
      ...(parameters.length === 0 && query === undefined ? {} : { parameters }),
      ...(body === undefined ? {} : { body: describeBody(family, body) }),
      responses,
    },
  };
  return route.permission === "open" ? operation : withRateLimit(operation, describeFailure(protocol, family, RATE_LIMITED));
}

/** A family with its own format of errors uses it for these too. */
function commonResponses(protocol: ProtocolDescription, { errors }: RouteFamily): Responses {
  return errors === undefined ? protocol.responses : COMMON_FAILURES;
}

function describeBody({ isBodyOptional }: RouteFamily, body: NonNullable<Route["body"]>): BodySpec {
  if ("contents" in body) return body;
  const { description, ...content } = body;
  return { description, isRequired: isBodyOptional !== true, contents: { "application/json": content } };
}

function describeFailure(protocol: ProtocolDescription, { errors }: RouteFamily, failure: Failure): ResponseSpec {
  if (errors === undefined) return protocol.describeFailure(failure);
  const { description, headers } = failure;
  return {
    description: description ?? "Invalid request",
    schema: errors.schema,
    example: errors.example(failure),
    ...(headers && { headers }),
  };
}
