/**
 * The admin listener serves the Pico protocol under `/pico`, and `/openapi.json` lists those paths. If a client of that document is given
 * the port of a stream listener, its `PUT /pico/_sys/queues/mail` would succeed, and create a stream of that name instead of a queue.
 */

import { PicoError } from "../../../lib/errors.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import type { Exchange } from "../server/exchange.ts";
import { isPicoRoute } from "./table.ts";

const PREFIX = "/pico";
const PREFIXED_ROUTE = /^\/pico\/_(?:sys|streams|groups)(?:\/|$)/;

/**
 * Throws if the method and path are those of a route behind `/pico`, unless a stream or topic has the name, or the request asks for one
 * with the header that creates it. A PUT gets `bad_request`, and any other `not_found`. The raw path decides, so a `%2F` in it still names
 * a new stream.
 */
export function rejectAdminPrefix({ context, names }: StreamProtocol, { rawPath, method, headers }: Exchange, name: string): void {
  if (!rawPath.startsWith(PREFIX) || !PREFIXED_ROUTE.test(rawPath) || !isPicoRoute(method, rawPath.slice(PREFIX.length))) return;
  if (context.subscriptions.isNameTaken(name) || (method === "POST" && isFlagSet(headers[names.create]))) return;
  const message =
    `path ${quoteInput(rawPath)} has the prefix ${PREFIX}, which only the admin listener's paths have; ` +
    `send ${quoteInput(rawPath.slice(PREFIX.length))} to the Pico listener, and generate its clients from /openapi/pico.json`;
  throw new PicoError(method === "PUT" ? "bad_request" : "not_found", message, { what: "path" });
}
