import { expect, test } from "bun:test";
import { Type as t } from "@sinclair/typebox";
import { routeOf } from "../../../../src/api/http/routes/framework/route.ts";
import { allowedMethods, findRoute, ROUTE_FAMILIES } from "../../../../src/api/http/routes/table.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";

const exchangeOf = (method: string, path: string) => openExchange(new Request(`http://localhost${path}`, { method }), null);

test("every route is found by its method and path, so none hides another", () => {
  for (const { routes, listeners } of ROUTE_FAMILIES) {
    for (const route of routes) {
      const exchange = exchangeOf(route.method, route.path.replace(/\{\w+\}/g, "x"));
      exchange.forwarded = { reachedAt: null, basePath: "", allowOrigin: null };
      for (const listener of listeners) expect(findRoute(listener, exchange, null)?.route).toBe(route);
    }
  }
});

test.each([
  ["/orders", "GET, PUT, POST, DELETE, HEAD, OPTIONS"],
  ["/_sys/peer", "GET, PUT, POST, DELETE, HEAD, OPTIONS"],
  ["/_streams/a/b", "GET, HEAD, PATCH, POST, OPTIONS"],
  ["/_groups/", "GET, HEAD, OPTIONS"],
  ["/_groups/g/", "GET, HEAD, DELETE, OPTIONS"],
  ["/_groups/g/other", "GET, HEAD, OPTIONS"],
  ["/v1/__ds/subscriptions/a", "GET, HEAD, PUT, DELETE, OPTIONS"],
  ["/__ds/subscriptions/a/other", "POST, OPTIONS"],
])("%s allows %s", (path, methods) => {
  expect(allowedMethods(exchangeOf("OPTIONS", path))).toBe(methods);
});

// The type check fails if one of these mistakes compiles.
{
  const route = routeOf({ listeners: ["pico"], parameters: {} });
  const responses = { 200: { description: "", schema: t.Object({ count: t.Integer() }) } };
  const about = { method: "GET", path: "/_sys/count", summary: "", description: "", responses } as const;
  route({ ...about, permission: "open", handle: () => ({ count: 1 }) });
  // @ts-expect-error: there is no permission
  route({ ...about, handle: () => ({ count: 1 }) });
  // @ts-expect-error: the result does not match the schema
  route({ ...about, permission: "open", handle: () => ({ count: "1" }) });
  // @ts-expect-error: the route has no 204
  route({ ...about, permission: "open", handle: () => undefined });
  // @ts-expect-error: the path has no such parameter
  route({ ...about, permission: "open", handle: ({ params }) => ({ count: params.id }) });
}
