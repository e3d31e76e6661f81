/** Authenticates a request on a stream listener, and checks it against the rule of its route. It runs before routing and the body. */

import type { Audience } from "../../../lib/auth/scope.ts";
import { PAYLOADS_PATH } from "../../../lib/claim-check.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { reservedSegmentOf } from "../../../wire/stream-name.ts";
import { type Check, STREAM_ROUTES, UNLISTED } from "../access/stream-routes.ts";
import { CONFIG_PATH, isConfigPath } from "../paths/config-path.ts";
import { isGroupsPath, splitGroupsPath } from "../paths/groups-path.ts";
import { isLayoutPath, LAYOUT_PATH } from "../paths/layout-path.ts";
import { isPayloadsPath } from "../paths/payloads-path.ts";
import { SIGN_PATH } from "../paths/sign-path.ts";
import { PEER_PATH } from "../proxy/peer-client.ts";
import type { Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";
import { findSubscriptionsPath } from "./subscriptions-path.ts";

export interface RouteMatch {
  /** A key of `STREAM_ROUTES`, unless the path has no route. */
  readonly route: string;
  readonly target: string;
}

/** Throws or rejects unless the request is allowed, and stores its grant in the exchange. Returns null if it did not have to wait. */
export function authorize(context: ProtocolContext, listener: ListenerKind, exchange: Exchange): Promise<void> | null {
  if (context.access === undefined) return null;
  const { route, target } = matchRoute(context, listener, exchange);
  const rule = STREAM_ROUTES[listener][route]?.[exchange.method] ?? UNLISTED;
  if (rule === "open") return null;
  const grant = context.access.authenticate(exchange, audienceOf(listener, exchange));
  if (grant instanceof Promise) return grant.then((ready) => admit(exchange, ready, rule, target));
  admit(exchange, grant, rule, target);
  return null;
}

function admit(exchange: Exchange, grant: Grant, check: Check, target: string): void {
  check(grant, target, exchange);
  exchange.grant = grant;
}

/** The protocol has a base path only on the admin listener. A forwarded request keeps the audience of the listener that received it. */
export function audienceOf(listener: ListenerKind, exchange: Exchange): Audience {
  if ((exchange.forwarded ?? exchange).basePath !== "") return "admin";
  return listener === "pico" ? "pico" : "durable_streams";
}

/** Looks at the path in the same order, and with the same functions, as the protocols do. */
export function matchRoute(context: ProtocolContext, listener: ListenerKind, { rawPath, forwarded }: Exchange): RouteMatch {
  const control = listener === "durableStreams" ? findSubscriptionsPath(context, rawPath) : null;
  if (control !== null) return { route: `/__ds/${control.route}`, target: control.root };
  if (reservedSegmentOf(rawPath) === null) return { route: rawPath === "/" ? "/" : "/{name}", target: rawPath };
  if (isConfigPath(rawPath)) return { route: "/_streams/{name}", target: rawPath.slice(CONFIG_PATH.length) };
  if (isLayoutPath(rawPath)) return { route: "/_sys/topics/{name}", target: rawPath.slice(LAYOUT_PATH.length) };
  return { route: reservedRouteOf(rawPath, forwarded !== null), target: "" };
}

function reservedRouteOf(rawPath: string, isFromNode: boolean): string {
  if (isGroupsPath(rawPath)) {
    const { route } = splitGroupsPath(rawPath);
    return route === null ? "/_groups" : route === "" ? "/_groups/*" : `/_groups/*/${route}`;
  }
  if (isPayloadsPath(rawPath)) return rawPath === PAYLOADS_PATH ? PAYLOADS_PATH : "/_sys/payloads/{path}";
  return rawPath === SIGN_PATH || (rawPath === PEER_PATH && isFromNode) ? rawPath : "";
}
