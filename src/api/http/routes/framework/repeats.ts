/**
 * Tells a client by the status whether to repeat a request whose outcome is unknown: 504 if that is safe, and otherwise 500. It cannot be
 * a 503, from which clients and other nodes conclude that the request did nothing.
 *
 * The paths of streams keep the 500 of their protocols, which proxies are set up to look for.
 */

import { decodeUtf8 } from "../../../../lib/bytes.ts";
import { isObject } from "../../../../lib/encoding/json-value.ts";
import { tryParseBoundedJson } from "../../../../wire/bounded-json.ts";
import { REPEAT_STATUS, type Rejection } from "../../../../wire/error-table.ts";
import type { Exchange } from "../../server/exchange.ts";
import type { Route } from "./route.ts";

type RepeatRule = NonNullable<Route["isRepeatable"]>;

export function repeatRuleOf({ method, isRepeatable }: Route): RepeatRule {
  return isRepeatable ?? method !== "POST";
}

/** Returns the rule for a route whose repeats the server recognizes by this parameter. */
export function ifQueryHas(parameter: string): RepeatRule {
  return ({ rawQuery }) => new URLSearchParams(rawQuery).has(parameter);
}

/** Returns the rule for a route whose repeats the server recognizes by any of these members of the body. */
export function ifBodyHas(...members: readonly string[]): RepeatRule {
  return ({ body }) => {
    const document = body === null ? null : tryParseBoundedJson(decodeUtf8(body) ?? "");
    return isObject(document) && members.some((member) => typeof document[member] === "string" && document[member] !== "");
  };
}

/** `route` is undefined for the path of a stream. */
export function withRepeatStatus(rejection: Rejection, route: Route | undefined, exchange: Exchange): Rejection {
  const isOutcomeUnknown = rejection.errorCode === "durability" || rejection.errorCode === "unknown_outcome";
  if (!isOutcomeUnknown || route === undefined) return rejection;
  const rule = repeatRuleOf(route);
  const isRepeatable = typeof rule === "function" ? rule(exchange) : rule;
  return isRepeatable ? { ...rejection, status: REPEAT_STATUS } : rejection;
}
