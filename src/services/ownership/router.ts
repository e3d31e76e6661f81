/** Decides which node serves a request. Routing happens before the body is read or the method is checked. */
import type { RegistrationName } from "../../domain/identity/registration.ts";

/** The listener that received a request. A redirect points to the owner's listener for the same protocol. */
export type ListenerKind = "pico" | "durableStreams";
export const LISTENER_KINDS: readonly ListenerKind[] = ["pico", "durableStreams"];

/**
 * How a node handles a request for a stream that another node owns: redirect the client, proxy the request, or reject it with
 * `unavailable` (`local`, intended for a single node).
 */
export type RoutingMode = "redirect" | "proxy" | "local";
export const ROUTING_MODES: readonly RoutingMode[] = ["redirect", "proxy", "local"];

export type Route =
  /** This node serves the request: the stream is owned here, unowned or unknown. */
  { readonly kind: "here" } | RouteElsewhere | RouteUnavailable;

/** No node can serve the request now, for example because the stream is in recovery or its owner is unresponsive. */
export interface RouteUnavailable {
  readonly kind: "unavailable";
  readonly retryAfterSeconds: number;
  readonly reason: string;
  /** The owner, if the reason is that it is fenced or silent. */
  readonly lostNode?: RegistrationName;
}

/** Another node serves the request. The address has no trailing slash. */
export interface RouteElsewhere {
  readonly kind: "elsewhere";
  readonly address: string;
  readonly node: RegistrationName;
  /** The owner's command version, if it is below this build's. */
  readonly olderVersion?: number;
}

export interface Router {
  /** Returns a promise if the request must wait for a transfer or a fresher view. The wait is bounded. It never waits for a failover. */
  route(name: string, listener: ListenerKind): Route | Promise<Route>;
  /**
   * Whether the registration was fenced or is unresponsive, so that no response can be expected from it. A write that is given up has an
   * unknown outcome, so `hasWrite` allows as much more silence as the node's failover timeout is above the default.
   */
  isLost(node: RegistrationName, request?: { readonly hasWrite: boolean }): boolean;
}
