/** Sends a message to another node, and stops waiting for the reply once none can be expected. */
import type { Clock, Timer } from "../../lib/clock.ts";
import type { RouteElsewhere, Router } from "../ownership/router.ts";
import type { PeerTransport } from "./topic-service.ts";

/** How often the receiver of a message in flight is checked. One that is fenced or silent may never reply. */
const RECEIVER_CHECK_MS = 500;
/** The longest wait for a reply. The receiver's own time limits end a request sooner. */
const REPLY_WAIT_MS = 45_000;

export interface PeerDeps {
  readonly clock: Clock;
  readonly router: Router;
  readonly peers: PeerTransport;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/** Rejects as `PeerTransport.send` does. */
export function sendToPeer({ clock, router, peers, stopping }: PeerDeps, route: RouteElsewhere, message: Uint8Array): Promise<Uint8Array> {
  const abort = new AbortController();
  const giveUpAtMs = clock.monotonicMs() + REPLY_WAIT_MS;
  const check = (): void => {
    if (stopping.aborted || router.isLost(route.node) || clock.monotonicMs() >= giveUpAtMs) abort.abort();
    else timer = clock.schedule(RECEIVER_CHECK_MS, check);
  };
  let timer: Timer = clock.schedule(RECEIVER_CHECK_MS, check);
  return peers.send(route, message, abort.signal).finally(() => timer.cancel());
}
