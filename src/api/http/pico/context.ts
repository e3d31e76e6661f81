/** What the handlers of the Pico protocol share. */
import { WAITERS_MAX } from "../../../domain/limits.ts";
import { LiveReads } from "../live/live-reads.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { OwnerRouting } from "../pipeline/owner-routing.ts";
import { picoRedirect } from "./responses.ts";

export interface PicoContext extends ProtocolContext {
  readonly liveReads: LiveReads;
  readonly routing: OwnerRouting;
}

/** Creates a context with its own live reads, which end when the node begins to stop. */
export function openPicoContext(base: ProtocolContext): PicoContext {
  const { router, holds, forwarder = null, redirectSigner } = base;
  return {
    ...base,
    liveReads: new LiveReads(WAITERS_MAX, base.stopping, base.clock, base.observers?.pico, base.memoryPressure),
    routing: new OwnerRouting({ router, holds, forwarder, redirectSigner, listener: "pico", redirect: picoRedirect }),
  };
}
