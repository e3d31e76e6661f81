/** The mark by which a route of the admin API is audited, and the step that logs the requests of such routes. */
import { callerOf } from "../../../api/http/access/audit.ts";
import type { Exchange } from "../../../api/http/server/exchange.ts";
import type { Act, ActName } from "../../../services/audit/acts.ts";
import type { AuditLog } from "../../../services/audit/audit-log.ts";
import { exchangeOf } from "./api-request.ts";

const attempted = new WeakMap<Exchange, Act>();

/** Spread it into the options of a route. `nameOf` gets the request's context once that is validated. */
export function audits<Context>(act: ActName, nameOf: (context: Context) => string) {
  return {
    audit: act,
    beforeHandle(context: Context & { readonly request: Request }): void {
      attempted.set(exchangeOf(context.request), { act, name: nameOf(context) });
    },
  };
}

/** Serves a request, and logs its act if it has one. A 500 means that the outcome is unknown. */
export async function serveAudited(log: Pick<AuditLog, "record">, exchange: Exchange, serve: () => Promise<Response>): Promise<Response> {
  const caller = callerOf(exchange, "admin");
  const response = await serve();
  const act = attempted.get(exchange);
  if (act !== undefined && (response.ok || response.status === 500)) log.record(caller, act, response.ok ? "done" : "unknown");
  return response;
}
