/** What the handlers of the Pico protocol share. */
import { WAITERS_MAX } from "../../../domain/limits.ts";
import { LiveReads } from "../live/live-reads.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { OwnerRouting, type OwnerRoutingDeps } from "../pipeline/owner-routing.ts";
import type { Exchange } from "../server/exchange.ts";
import { featureOfAppend } from "./plain/framing.ts";
import { picoRedirect } from "./responses.ts";

export interface PicoContext extends ProtocolContext {
  readonly liveReads: LiveReads;
  readonly routing: OwnerRouting;
  /** Forwards in any routing mode. */
  readonly forwardingRouting: OwnerRouting;
}

/** Creates a context with its own live reads, which end when the node begins to stop. */
export function openPicoContext(base: ProtocolContext): PicoContext {
  const { router, holds, forwarder = null, redirectSigner } = base;
  const featureOf = (exchange: Exchange) => featureOfAppend(exchange, base.appendTargets);
  const routing: OwnerRoutingDeps = { router, holds, forwarder, redirectSigner, listener: "pico", redirect: picoRedirect, featureOf };
  return {
    ...base,
    liveReads: new LiveReads(WAITERS_MAX, base.stopping, base.clock, base.observers?.pico, base.memoryPressure),
    routing: new OwnerRouting(routing),
    forwardingRouting: new OwnerRouting({ ...routing, forwarder: base.tokenForwarder ?? forwarder }),
  };
}
