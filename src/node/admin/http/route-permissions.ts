/** What each route of the admin API needs under auth. A route that is not listed is denied to every token. */

import type { Permission } from "../../../lib/auth/scope.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";

/** `open` needs no token, and `any` a token with the audience `admin`. The handlers check the streams and token ids. */
export const ADMIN_ROUTES: Readonly<Record<string, Permission | "open" | "any">> = {
  "GET /health": "open",
  "GET /ready": "open",
  "GET /openapi.json": "open",
  "GET /admin/identity": "any",
  "GET /admin/settings": "any",
  "GET /metrics": "cluster_read",
  "GET /admin/cluster": "cluster_read",
  "GET /admin/activity": "cluster_read",
  "GET /admin/gc": "cluster_read",
  "GET /admin/scrub": "cluster_read",
  "GET /admin/transactions": "cluster_read",
  "GET /admin/nodes": "node_read",
  "GET /admin/catalog": "list",
  "GET /admin/streams/:name": "stream_inspect",
  "POST /admin/transfer": "transfer_stream",
  "POST /admin/nodes/:id": "update_node_slots",
  "DELETE /admin/nodes/:id": "update_node_slots",
  "POST /admin/gc": "update_node_slots",
  "POST /admin/scrub": "update_node_slots",
  "GET /admin/tokens": "list_tokens",
  "POST /admin/tokens": "issue_token",
  "DELETE /admin/tokens/:id": "revoke_token",
};

const OPEN_PATHS: ReadonlySet<string> = new Set(
  Object.entries(ADMIN_ROUTES).flatMap(([route, need]) => (need === "open" ? [route.slice(route.indexOf(" ") + 1)] : [])),
);

export function isOpenPath(rawPath: string): boolean {
  return OPEN_PATHS.has(rawPath);
}

/** `route` is the method and the pattern of the route that Elysia has matched. `grant` is null on an open path. */
export function checkRoute(route: string, grant: Grant | null): void {
  const need = ADMIN_ROUTES[route];
  if (need === "open") return;
  if (need === undefined || grant === null) throw new PicoError("permission_denied", `no token may use ${route}`);
  if (need !== "any") grant.require(need);
}
