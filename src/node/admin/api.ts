/** The Elysia app of the admin API: the routes, and the hooks that give all of their responses one format. */
import { type AnyElysia, type Context, Elysia, NotFoundError, ParseError, ValidationError } from "elysia";
import { refuseUnknownParameters } from "../../api/http/pipeline/unknown-arguments.ts";
import { PicoError } from "../../lib/errors.ts";
import { exchangeOf, grantOf } from "./http/api-request.ts";
import type { AdminContext } from "./http/context.ts";
import { invalidValue } from "./http/json-body.ts";
import { adminResponse, jsonResponse, methodNotAllowedResponse, thrownErrorResponse } from "./http/responses.ts";
import { checkRoute, permissionsOf } from "./http/route-permissions.ts";

/** Pass requests to the app as `app.handle(toApiRequest(exchange))`. */
export function createAdminApi({ log, access }: Pick<AdminContext, "log" | "access">, routes: AnyElysia): AnyElysia {
  const permissions = permissionsOf(routes);
  // By default Elysia ignores a trailing slash, and silently removes the fields that a schema does not list.
  const app = new Elysia({ strictPath: true, normalize: false })
    .onError(({ request, set, error }) => {
      resetResponse(set);
      return thrownErrorResponse(exchangeOf(request), fromElysiaError(error, request), log);
    })
    .mapResponse(({ request, set, responseValue }) => toResponse(request, set, responseValue))
    .onTransform(({ request, route }) => {
      const matched = `${request.method} ${route}`;
      // Any other request gets a 405.
      if (access !== "auth_off" && permissions.has(matched)) checkRoute(matched, permissions.get(matched), grantOf(request));
      if (request.method === "DELETE" && permissions.has(matched))
        refuseUnknownParameters(exchangeOf(request), { parameters: [], members: [] });
    })
    .use(routes);

  // Elysia itself returns 404 for a known path with the wrong method.
  for (const [path, routesOfPath] of Map.groupBy(routes.routes, (route) => route.path)) {
    const methods = routesOfPath.flatMap(({ method }) => (method === "GET" ? ["GET", "HEAD"] : [method]));
    app.all(path, ({ request }) => methodNotAllowedResponse(exchangeOf(request), methods), { parse: "none", detail: { hide: true } });
  }
  return app;
}

/** Serializes a handler's result and adds the security and CORS headers. A string is sent as is, any other value as JSON. */
function toResponse(request: Request, set: Context["set"], value: unknown): Response {
  if (value instanceof Response) return value;
  const exchange = exchangeOf(request);
  const status = Number(set.status);
  const headers = Object.fromEntries(Object.entries(set.headers).map(([name, header]) => [name, String(header)]));
  resetResponse(set);
  return typeof value === "string" ? adminResponse(exchange, status, value, headers) : jsonResponse(exchange, status, value, headers);
}

/** Makes Elysia send the returned `Response` untouched. Otherwise it copies the response to merge `set` into it. */
function resetResponse(set: Context["set"]): void {
  set.status = 200;
  set.headers = {};
}

function fromElysiaError(error: unknown, request: Request): unknown {
  if (error instanceof NotFoundError) return new PicoError("not_found", `there is nothing at ${exchangeOf(request).rawPath}`);
  if (error instanceof ParseError) return error.cause;
  if (error instanceof ValidationError && error.type !== "response") return invalidValue(error.type, error.valueError);
  return error;
}
