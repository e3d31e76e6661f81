/** Adds to a stream protocol what its requests need while a node stops or streams move. */
import { isOverload } from "../../../lib/errors.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { HANDOVER_HEADER } from "../proxy/headers.ts";
import { PEER_PATH } from "../proxy/peer-client.ts";
import { Resender, type RouteLookup } from "../proxy/resender.ts";
import { type Exchange, isReadinessProbe } from "../server/exchange.ts";
import { refundRequest } from "../server/metering.ts";
import type { ProtocolContext } from "./context.ts";
import { ownedElsewhere } from "./owner-routing.ts";
import type { PipelineProtocol } from "./pipeline.ts";

export function withHandovers(
  context: ProtocolContext,
  listener: ListenerKind,
  routeOf: RouteLookup,
  protocol: PipelineProtocol,
): PipelineProtocol {
  const { clock, handovers, holds, forwarder = null, stopping } = context;
  if (handovers === undefined || holds === undefined) return protocol;

  const beforeSend = (exchange: Exchange, response: Response): void => {
    if (exchange.forwarded === null) {
      // A connection that is closed unannounced could lose the next request.
      if (stopping.aborted && forwarder !== null) response.headers.set("connection", "close");
      return;
    }
    if (isOverload(exchange.error)) return;
    // The peer channel has its rejections in the body.
    const mayBeRejection = response.status === 503 || exchange.rawPath === PEER_PATH;
    if (!mayBeRejection || (!handovers.isSeenHere && ownedElsewhere(exchange.error) === null)) return;
    response.headers.set(HANDOVER_HEADER, "true");
    if (response.status === 503) handovers.noteRejection();
    // The peer repeats the request, which must not use up the limits of its token.
    refundRequest(exchange);
  };
  if (forwarder === null) return { ...protocol, beforeSend };

  const serveHere = async (exchange: Exchange): Promise<Response> => {
    try {
      return await protocol.handle(exchange);
    } catch (error) {
      return protocol.reroute?.(exchange, error) ?? Promise.reject(error);
    }
  };
  const resender = new Resender({ clock, handovers, holds, forwarder, listener, routeOf, stopping }, serveHere);
  return {
    ...protocol,
    beforeSend,
    handle: (exchange) => (exchange.forwarded !== null || isReadinessProbe(exchange) ? serveHere(exchange) : resender.serve(exchange)),
    // Each attempt has been routed again already.
    reroute: () => null,
  };
}
