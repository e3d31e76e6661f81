/** What each route of the admin API needs under auth. A route that does not declare it is denied to every token. */
import type { AnyElysia } from "elysia";
import type { Permission } from "../../../domain/auth/scope.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";

/**
 * `open` needs no token, and `any` a token with the audience `admin`. Of a pair, either operation will do. The handlers check the streams
 * and token ids.
 */
type Need = Permission | readonly [Permission, Permission] | "open" | "any";

/** Spread it into the options of a route. */
export function requires(permission: Need): { readonly permission: Need } {
  return { permission };
}

/** By method and pattern, such as `DELETE /admin/nodes/:id`. Elysia keeps each route's options as its `hooks`. */
export function permissionsOf({ routes }: AnyElysia): ReadonlyMap<string, Need | undefined> {
  return new Map(routes.map(({ method, path, hooks }) => [`${method} ${path}`, hooks.permission]));
}

/** `grant` is null on an open path. */
export function checkRoute(route: string, need: Need | undefined, grant: Grant | null): void {
  if (need === "open") return;
  if (need === undefined || grant === null) throw new PicoError("permission_denied", `no token may use ${route}`);
  if (need === "any") return;
  if (typeof need === "string") grant.require(need);
  else if (!need.some((permission) => grant.allowsSomewhere(permission))) grant.require(need[0]);
}
