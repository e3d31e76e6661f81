/**
 * The paths of Durable Streams subscriptions. The protocol puts them under `{root}/__ds`, and lets a deployment choose the root, so any
 * prefix is one.
 */
import { SUBSCRIPTIONS_PATH } from "../../../wire/stream-name.ts";
import type { ProtocolContext } from "./context.ts";

/** The methods of each route, by its path after `/__ds`, with `*` for an id or a stream's path. */
const METHODS: ReadonlyMap<string, string> = new Map([
  ["jwks.json", "GET, HEAD, OPTIONS"],
  ["subscriptions", "GET, HEAD, OPTIONS"],
  ["subscriptions/*", "GET, HEAD, PUT, DELETE, OPTIONS"],
  ["subscriptions/*/streams/*", "DELETE, OPTIONS"],
]);

/** The parts are still percent-encoded, and empty if the path has none. */
export interface SubscriptionsPath {
  readonly root: string;
  readonly route: string;
  readonly id: string;
  readonly streamPath: string;
}

/** Returns null for any other path. */
export function splitSubscriptionsPath(rawPath: string): SubscriptionsPath | null {
  const match = rawPath.includes("/__ds/") ? SUBSCRIPTIONS_PATH.exec(rawPath) : null;
  if (match === null) return null;
  const [, root = "", keys, id, action, streamPath] = match;
  const parts = [keys ?? "subscriptions", id === undefined ? [] : "*", action ?? [], streamPath === undefined ? [] : "*"];
  return { root, route: parts.flat().join("/"), id: id ?? "", streamPath: streamPath ?? "" };
}

/** Like `splitSubscriptionsPath`, but a stream that an earlier release created at such a path stays a stream. */
export function findSubscriptionsPath({ subscriptions }: ProtocolContext, rawPath: string): SubscriptionsPath | null {
  const path = splitSubscriptionsPath(rawPath);
  return path === null || isStream(subscriptions, rawPath) ? null : path;
}

function isStream(subscriptions: ProtocolContext["subscriptions"], rawPath: string): boolean {
  try {
    return subscriptions.isNameTaken(decodeURIComponent(rawPath));
  } catch (error) {
    if (error instanceof URIError) return false;
    throw error;
  }
}

export function subscriptionMethods({ route }: SubscriptionsPath): string {
  return METHODS.get(route) ?? "POST, OPTIONS";
}
