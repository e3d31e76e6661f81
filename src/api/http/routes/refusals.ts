/**
 * Finds the requests that a token is refused whichever of its own streams they name, so that the dashboard need not offer them. It runs
 * the checks that the routes declare, so no permission is stated here.
 */
import { type TextMatcher, toTextMatchers } from "../../../domain/auth/matcher.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { type Check, type RawParameters, streamPathCheck } from "../access/permissions.ts";
import type { Exchange } from "../server/exchange.ts";
import { ROUTE_FAMILIES } from "./table.ts";

export interface RequestCheck {
  /** Such as `POST /_sys/queues/{queue}/purge`. */
  readonly request: string;
  /** What the route declares for the request. */
  readonly permissions: readonly Check[];
  /** Throws if the token may not send the request. */
  readonly run: () => void;
}

/** The paths of streams are not in the table of routes, and their headers choose the operation. */
const STREAM_REQUESTS: readonly { readonly method: string; readonly variant?: string; readonly headers?: Record<string, string> }[] = [
  { method: "GET" },
  { method: "HEAD" },
  { method: "PUT" },
  { method: "POST" },
  { method: "POST", variant: "close", headers: { [PICO_HEADERS.closed]: "true", "content-length": "0" } },
  { method: "POST", variant: "trim", headers: { [PICO_HEADERS.trimSeq]: "0" } },
  { method: "DELETE" },
];

/** Returns the reason for each request whose check refuses the token. */
export function findRefusals(checks: readonly Pick<RequestCheck, "request" | "run">[]): Record<string, string> {
  const refusals: Record<string, string> = {};
  for (const { request, run } of checks) {
    try {
      run();
    } catch (error) {
      if (!isPicoError(error)) throw error;
      // Any other error is about the example of a name, and says nothing about the token.
      if (error.code === "permission_denied") refusals[request] = error.message;
    }
  }
  return refusals;
}

/** Returns the checks of the Pico protocol, whose paths begin with `basePath`. Each passes if it does for any of the token's streams. */
export function picoChecks(grant: Grant, basePath: string): RequestCheck[] {
  const [first = [], ...others] = exampleNamesOf(grant).map((name) => checksOn(name, grant, basePath));
  const allowedElsewhere = new Set(
    others.flatMap((checks) => {
      const refusals = findRefusals(checks);
      return checks.map(({ request }) => request).filter((request) => refusals[request] === undefined);
    }),
  );
  return first.filter(({ request }) => !allowedElsewhere.has(request));
}

/** Returns the checks of all requests of the Pico protocol, with `name` as the stream or the root that they name. */
export function checksOn(name: string, grant: Grant, basePath: string): RequestCheck[] {
  const rawPath = name.split("/").map(encodeURIComponent).join("/");
  const parameters = { name: rawPath.slice(1) };
  // A check runs before the body is read, and looks only at these parts of a request.
  const exchangeOf = (method: string, headers = {}) =>
    ({ method, rawPath, rawQuery: `root=${encodeURIComponent(name)}`, headers }) as Exchange;
  const requestOf = (method: string, path: string, variant?: string): string =>
    `${method} ${basePath}${path}${variant === undefined ? "" : ` ${variant}`}`;

  const checks: RequestCheck[] = [];
  const add = (request: string, exchange: Exchange, permissions: readonly Check[], ofPath: RawParameters = parameters): void => {
    const run = (): void => {
      for (const permission of permissions) permission(grant, exchange, ofPath);
    };
    checks.push({ request, permissions, run });
  };
  for (const { method, variant, headers } of STREAM_REQUESTS) {
    const exchange = exchangeOf(method, headers);
    add(requestOf(method, "/{name}", variant), exchange, [streamPathCheck("pico", exchange)], {});
  }
  const routes = ROUTE_FAMILIES.filter(({ listeners }) => listeners.includes("pico")).flatMap((family) => family.routes);
  for (const { method, path, permission, variants = {} } of routes) {
    if (permission === "open") continue;
    const exchange = exchangeOf(method);
    add(requestOf(method, path), exchange, [permission]);
    for (const [variant, further] of Object.entries(variants)) add(requestOf(method, path, variant), exchange, [permission, further]);
  }
  return checks;
}

/** Returns a name for each set of operations that the token's streams have. */
function exampleNamesOf({ scope: { streams } }: Grant): string[] {
  const alike = [...Map.groupBy(streams, ({ ops }) => ops?.toSorted().join()).values()];
  return alike.length === 0 ? [exampleNameOf([])] : alike.map((matchers) => exampleNameOf(toTextMatchers(matchers)));
}

/** Returns a name that matches, if there is one. One under a prefix is also a root whose subscriptions the token covers. */
function exampleNameOf(matchers: readonly TextMatcher[]): string {
  const matcher = matchers.find((each) => "prefix" in each) ?? matchers[0] ?? { prefix: "" };
  return "prefix" in matcher ? `${matcher.prefix || "/"}example` : matcher.exact;
}
