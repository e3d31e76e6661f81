/**
 * The listener for operators: health and readiness probes, the admin API, the dashboard, and the Pico protocol for
 * the dashboard's pages. No `GET` of the API opens a stream or queries the database, so the listener responds
 * from the first moment of startup, however long the WAL replay takes.
 */
import type { Exchange } from "../protocol/http/exchange.ts";
import { createHttpListener, type HttpListener } from "../protocol/http/listener.ts";
import { judgeExchange, refusing, withExchange } from "../protocol/pipeline/middleware.ts";
import type { MaybePromise } from "../streams/stream-service.ts";
import { createAdminApi } from "./api.ts";
import { toApiRequest } from "./http/api-request.ts";
import type { AdminContext } from "./http/context.ts";
import { isBelowPico } from "./http/pico-mount.ts";
import { errorResponse, preflightResponse, thrownErrorResponse } from "./http/responses.ts";
import { StaticFiles } from "./http/static-files.ts";

export function createAdminListener(context: AdminContext): HttpListener {
  const { policy, log, pico } = context;
  const api = createAdminApi(context);
  const files = new StaticFiles(context.files);

  function handle(exchange: Exchange): MaybePromise<Response> {
    // The Pico protocol makes its own checks and has its own error format.
    if (isBelowPico(exchange.rawPath)) return pico.handle(exchange);

    const origin = judgeExchange(policy, exchange);
    if (exchange.method === "OPTIONS") return preflightResponse(exchange);
    if (!origin.isAllowed) {
      const page = isLinkNavigation(exchange) ? files.handle(exchange) : null;
      return page ?? errorResponse(exchange, 403, `refused: the ${origin.reason}`);
    }

    // An authentication check belongs here: every route and file is served below, and no request body has been read yet.

    return files.handle(exchange) ?? api.handle(toApiRequest(exchange));
  }

  const handleError = (exchange: Exchange, error: unknown) => thrownErrorResponse(exchange, error, log);
  return createHttpListener(context, withExchange(refusing(handle, handleError)), (error) => {
    log.error("admin request failed before routing", { error });
    return Response.json({ error: "the server failed; its log has the cause" }, { status: 500 });
  });
}

/**
 * A link on any site may open the dashboard in its own tab. That is safe because the files are the same for every
 * user, and the linking page can neither read nor frame them.
 */
function isLinkNavigation({ method, headers }: Exchange): boolean {
  return method === "GET" && headers["sec-fetch-mode"] === "navigate" && headers["sec-fetch-dest"] === "document";
}
