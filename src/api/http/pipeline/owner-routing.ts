/**
 * Routes a request to the owner of its stream: serves it on this node, or redirects or forwards it to another.
 *
 * The router decides first, from memory. The stream service may find out later that another node owns the stream, because the
 * name was not in the view yet, another node created it first, or it has moved. The request has had no effect at that point, so
 * it is routed once more. So is a request that was held because its owner was down.
 */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { type Feature, olderNodeError, supports } from "../../../metadata/commands/features.ts";
import { requireClient } from "../../../services/ownership/client-gone.ts";
import { errorOfRoute, OwnerDownError } from "../../../services/ownership/owner-down.ts";
import type { Hold, RequestHolds } from "../../../services/ownership/request-holds.ts";
import type { ListenerKind, Route, RouteElsewhere, Router } from "../../../services/ownership/router.ts";
import { featureOfSettings } from "../../../services/streams/setting-gate.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS, settingHeader } from "../../../wire/header-names.ts";
import { HEADER_SETTINGS } from "../../../wire/stream-settings.ts";
import type { RequestAuthenticator } from "../access/request-authenticator.ts";
import { audienceOf } from "../access/request-authenticator.ts";
import type { RequestForwarder } from "../proxy/forwarder.ts";
import { type Exchange, targetOf } from "../server/exchange.ts";
import { reserveUnreadBody, withUnreadBody } from "../server/unread-body.ts";

export interface OwnerRoutingDeps {
  readonly router: Router;
  readonly holds?: Pick<RequestHolds, "begin"> | undefined;
  /** If null, clients are redirected instead. */
  readonly forwarder: RequestForwarder | null;
  readonly listener: ListenerKind;
  readonly redirectSigner?: RequestAuthenticator | undefined;
  /** Builds the response that redirects a client to `location`. */
  readonly redirect: (exchange: Exchange, location: string) => Response;
  /** Returns the feature without which an owner would misread the request, or null. @default none is needed */
  readonly featureOf?: (exchange: Exchange) => Feature | null;
}

interface RoutedRequest {
  readonly exchange: Exchange;
  readonly name: string;
  readonly serve: () => MaybePromise<Response>;
  /** Null unless the request has been held. */
  readonly hold: Hold | null;
}

export class OwnerRouting {
  constructor(private readonly deps: OwnerRoutingDeps) {}

  /** Whether clients are sent to owners, rather than served through this node. */
  get redirects(): boolean {
    return this.deps.forwarder === null;
  }

  redirect(exchange: Exchange, { address }: RouteElsewhere): MaybePromise<Response> {
    const { redirectSigner, redirect, listener } = this.deps;
    if (redirectSigner === undefined || exchange.headers.authorization === undefined)
      return redirect(exchange, `${address}${targetOf(exchange)}`);
    return redirectSigner
      .redirectTarget(exchange, audienceOf(listener, exchange))
      .then((target) => redirect(exchange, `${address}${target}`));
  }

  /**
   * Calls `serve` if this node owns the stream, and otherwise redirects or forwards. If `serveCommitted` is given, it is used
   * instead when the stream is on another node or cannot be opened now.
   */
  route(
    exchange: Exchange,
    name: string,
    serve: () => MaybePromise<Response>,
    serveCommitted: (() => MaybePromise<Response>) | null = null,
  ): MaybePromise<Response> {
    const route = this.deps.router.route(name, this.deps.listener);
    if (serveCommitted !== null) {
      const isHere = !(route instanceof Promise) && route.kind === "here";
      return this.#orCommitted(exchange, isHere ? serve : null, serveCommitted);
    }
    if (route instanceof Promise)
      return withUnreadBody(exchange, route).then((settled) => this.#follow(settled, { exchange, name, serve, hold: null }));
    return route.kind === "here" ? serve() : this.#follow(route, { exchange, name, serve, hold: null });
  }

  /** Routes a request again after `error` reported another owner. Rethrows `error` if there is no other node to try. */
  async reroute(exchange: Exchange, error: unknown): Promise<Response> {
    const name = ownedElsewhere(error);
    if (name === null || exchange.forwarded !== null) throw error;
    return this.route(exchange, name, () => {
      throw error;
    });
  }

  async #orCommitted(
    exchange: Exchange,
    serve: (() => MaybePromise<Response>) | null,
    serveCommitted: () => MaybePromise<Response>,
  ): Promise<Response> {
    let rejection: unknown = null;
    try {
      if (serve !== null) return await serve();
    } catch (error) {
      // An unowned stream is routed here, but cannot be opened until the database confirms the claim.
      if (!isPicoError(error, "unavailable")) throw error;
      rejection = error;
    }
    // A committed read does not depend on ownership, and checks by itself that this node is not fenced.
    exchange.gate = null;
    try {
      return await serveCommitted();
    } catch (error) {
      // Only an owner can serve some requests, such as live reads. Return the retryable error for those.
      throw rejection !== null && isPicoError(error, "bad_request") ? rejection : error;
    }
  }

  #follow(route: Route, request: RoutedRequest): MaybePromise<Response> {
    const { exchange, serve } = request;
    switch (route.kind) {
      case "here":
        return serve();
      case "unavailable":
        if (route.lostNode !== undefined) return this.#holdAndRoute(errorOfRoute(route), request);
        throw new PicoError("unavailable", route.reason, { retryAfterSeconds: route.retryAfterSeconds });
      case "elsewhere":
        // Forward only once: two nodes that each consider the other the owner would loop.
        if (exchange.forwarded !== null) {
          throw unavailable("the stream has moved, and this request was already forwarded once", {
            details: { ownedElsewhere: request.name },
          });
        }
        this.#rejectNewerFeatures(exchange, route);
        return this.#sendTo(route, request);
    }
  }

  #sendTo(route: RouteElsewhere, request: RoutedRequest): MaybePromise<Response> {
    const { forwarder } = this.deps;
    const { exchange } = request;
    const { gate } = exchange;
    // The response comes from another node, which does its own ownership check.
    exchange.gate = null;
    if (forwarder === null) return this.redirect(exchange, route);
    return forwarder.forward(exchange, route).catch((error: unknown) => {
      if (!(error instanceof OwnerDownError)) throw error;
      // This node may become the owner.
      exchange.gate = gate;
      return this.#holdAndRoute(error, request);
    });
  }

  /** Throws `error` unless the owner is back or has been replaced in time. */
  async #holdAndRoute(error: PicoError, request: RoutedRequest): Promise<Response> {
    const { router, holds, listener } = this.deps;
    const { signal } = request.exchange.request;
    reserveUnreadBody(request.exchange);
    const hold = request.hold ?? holds?.begin(signal);
    if (hold === undefined || !(await hold.untilServed(error))) throw error;
    const route = await router.route(request.name, listener);
    requireClient(signal);
    return this.#follow(route, { ...request, hold });
  }

  /** An older owner would ignore a parameter, or the header of a setting, that it does not know. */
  #rejectNewerFeatures(exchange: Exchange, { node, olderVersion }: RouteElsewhere): void {
    if (olderVersion === undefined) return;
    for (const feature of [this.#featureOfHeaders(exchange), this.deps.featureOf?.(exchange) ?? null]) {
      if (feature !== null && !supports({ commandVersion: olderVersion }, feature)) throw olderNodeError(feature, node.nodeId);
    }
  }

  #featureOfHeaders({ method, headers }: Exchange): Feature | null {
    if (method !== "PUT") return null;
    const names = this.deps.listener === "pico" ? PICO_HEADERS : DURABLE_STREAMS_HEADERS;
    return featureOfSettings(HEADER_SETTINGS.filter((setting) => headers[settingHeader(names, setting)]));
  }
}

/** Returns the stream's name if `error` says that another node owns it, and otherwise null. */
export function ownedElsewhere(error: unknown): string | null {
  if (!isPicoError(error, "unavailable")) return null;
  const { ownedElsewhere: name } = error.details;
  return typeof name === "string" ? name : null;
}
