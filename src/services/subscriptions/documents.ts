/** The parts of the protocol's JSON that both responses and webhooks contain. Paths are relative to the root, and percent-encoded. */
import type { Link, SubscriptionName } from "./subscription-service.ts";

const OFFSET_DIGITS = 20;

/** Encodes only what a URL's path cannot hold, so that most paths read as their names. */
function encodePath(name: string): string {
  return encodeURI(name).replace(/[?#]/g, encodeURIComponent);
}

/** Requests may begin a path with a slash, which is ignored. One that is part of the name is therefore encoded. */
export function relativePath(root: string, name: string): string {
  return encodePath(name.slice(root.length + 1)).replace(/^\//, "%2F");
}

export function controlUrl(baseUrl: string, root: string): string {
  return `${baseUrl}${encodePath(root)}/__ds`;
}

export function callbackUrl(baseUrl: string, { root, id }: SubscriptionName): string {
  return `${controlUrl(baseUrl, root)}/subscriptions/${encodeURIComponent(id)}/callback`;
}

export function linkPath(root: string, { name, query }: Link): string {
  return relativePath(root, name) + query;
}

export function linkDocument(root: string, link: Link) {
  return {
    path: linkPath(root, link),
    link_type: link.isExplicit ? "explicit" : "glob",
    acked_offset: String(link.position).padStart(OFFSET_DIGITS, "0"),
    tail_offset: String(link.tail).padStart(OFFSET_DIGITS, "0"),
    has_pending: link.tail > link.position,
  } as const;
}
