/** The listener for the Pico protocol. */

import type { ProtocolContext } from "../pipeline/context.ts";
import { withHandovers } from "../pipeline/handover-protocol.ts";
import { withNodeList } from "../pipeline/node-list-protocol.ts";
import { originPolicyOf } from "../pipeline/origin-check.ts";
import { Pipeline } from "../pipeline/pipeline.ts";
import type { RouteLookup } from "../proxy/resender.ts";
import { findRoute } from "../routes/table.ts";
import { createHttpListener, type HttpListener } from "../server/listener.ts";
import { openPicoContext } from "./context.ts";
import { picoProtocol } from "./handler.ts";

export function createPicoListener(base: ProtocolContext): HttpListener {
  const context = openPicoContext(base);
  const { log, clock, startGate, onInvariantBroken } = base;
  const protocol = picoProtocol(() => context, log);
  const routeOf: RouteLookup = (exchange) => findRoute("pico", exchange, base)?.route;
  const pipeline = new Pipeline(withNodeList(base, "pico", routeOf, withHandovers(base, "pico", routeOf, protocol)), {
    policy: originPolicyOf(base),
    clock,
    observer: base.observers?.pico,
    startGate,
    onInvariantBroken,
  });
  return createHttpListener(base, pipeline.handle, (error) => {
    log.error("request failed before it reached the protocol", { error });
    return Response.json({ error: "internal", message: "the server failed; its log has the cause" }, { status: 500 });
  });
}
