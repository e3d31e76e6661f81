/**
 * Which node serves a request: asked before the body is read and before the method is looked at.
 */
import type { RegistrationName } from "../lib/identity/registration.ts";

/** The listener a request came in by; a redirect leads to the owner's listener of the same protocol. */
export type ListenerKind = "pico" | "durableStreams";
export const LISTENER_KINDS: readonly ListenerKind[] = ["pico", "durableStreams"];

/**
 * What a node does with a request for a stream that another node owns: it sends the client there, fetches the answer
 * there itself, or (`local`, for a node that is alone) refuses it with `unavailable`.
 */
export type RoutingMode = "redirect" | "proxy" | "local";
export const ROUTING_MODES: readonly RoutingMode[] = ["redirect", "proxy", "local"];

export type Route =
  /** Owned here, by nobody, or unknown: this node serves it. */
  | { readonly kind: "here" }
  | RouteElsewhere
  /** Nobody can serve it now: in recovery, or its owner is not heard of. */
  | { readonly kind: "unavailable"; readonly retryAfterSeconds: number; readonly reason: string };

/** Another node serves it, at an address without a trailing slash. */
export interface RouteElsewhere {
  readonly kind: "elsewhere";
  readonly address: string;
  readonly node: RegistrationName;
}

export interface Router {
  /** A promise while the stream is on its way to this node: bounded in time. */
  route(name: string, listener: ListenerKind): Route | Promise<Route>;
  /** Whether that life of a node was fenced, or is not heard of, so that nothing is to be expected of it. */
  isLost(node: RegistrationName): boolean;
}
