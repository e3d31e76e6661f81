/**
 * With `--routing proxy`, keeps a stop or a transfer from failing requests, because some clients retry no 5xx.
 *
 * - The node that a client has reached repeats a request that is rejected during a handover, on whichever node that happened.
 * - A stopping node relays its clients' requests to a peer, because it soon has neither streams nor a current view.
 *
 * Only `unavailable` is repeated, which means that the request has had no effect. An unknown outcome always reaches the client.
 */
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Handovers } from "../../../services/ownership/handovers.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import { HOLD_MS_MAX, type RequestHolds } from "../../../services/ownership/request-holds.ts";
import type { ListenerKind, RouteElsewhere } from "../../../services/ownership/router.ts";
import type { Exchange, ExchangeHandler } from "../server/exchange.ts";
import type { RequestForwarder } from "./forwarder.ts";
import { RELAYED_HEADER } from "./headers.ts";

export interface ResenderDeps {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly handovers: Pick<Handovers, "mayExplain" | "substitutes">;
  readonly holds: Pick<RequestHolds, "pause">;
  readonly forwarder: Pick<RequestForwarder, "relay">;
  readonly listener: ListenerKind;
  /** Aborts when the node begins to stop. */
  readonly stopping: AbortSignal;
}

export class Resender {
  /** The addresses of peers that a relayed request could not reach. The view of a stopping node may never show that they have ended. */
  readonly #unreachable = new Set<string>();
  #turn = 0;

  constructor(
    private readonly deps: ResenderDeps,
    private readonly serveHere: ExchangeHandler,
  ) {}

  /** Serves a client's request that has been authorized. */
  async serve(exchange: Exchange): Promise<Response> {
    const { clock, holds, stopping } = this.deps;
    let heldSinceMs = stopping.aborted ? clock.monotonicMs() : null;
    for (;;) {
      try {
        return await this.#attempt(exchange);
      } catch (error) {
        heldSinceMs ??= clock.monotonicMs();
        if (!isRepeatable(exchange, error) || !this.#isWorthRepeating(exchange, error, heldSinceMs)) throw error;
        if (!(await holds.pause(exchange.request.signal))) throw error;
        exchange.grant?.checkValid();
        // A poll may have used up most of its wait, and of its client's timeout.
        exchange.isWaitBrief = true;
      }
    }
  }

  #attempt(exchange: Exchange): MaybePromise<Response> {
    const substitutes = this.deps.stopping.aborted ? this.#substitutesFor(exchange) : [];
    const substitute = substitutes.length === 0 ? undefined : substitutes[this.#turn++ % substitutes.length];
    return substitute === undefined ? this.serveHere(exchange) : this.#relay(exchange, substitute);
  }

  async #relay(exchange: Exchange, substitute: RouteElsewhere): Promise<Response> {
    // The response comes from another node, which does its own ownership check.
    exchange.gate = null;
    exchange.isWaitBrief = true;
    try {
      return await this.deps.forwarder.relay(exchange, substitute);
    } catch (error) {
      if (!(error instanceof OwnerDownError) || exchange.request.signal.aborted) throw error;
      this.#unreachable.add(substitute.address);
      return this.#attempt(exchange);
    }
  }

  /** A request is relayed only once, or two stopping nodes would pass it back and forth. */
  #substitutesFor({ headers }: Exchange): readonly RouteElsewhere[] {
    return headers[RELAYED_HEADER] === undefined ? this.deps.handovers.substitutes(this.deps.listener, this.#unreachable) : [];
  }

  #isWorthRepeating(exchange: Exchange, error: unknown, heldSinceMs: number): boolean {
    const { clock, handovers, stopping } = this.deps;
    if (clock.monotonicMs() - heldSinceMs >= HOLD_MS_MAX) return false;
    if (stopping.aborted) return this.#substitutesFor(exchange).length > 0;
    // A request whose owner is down has already been held for as long as a failover could be expected.
    return !(error instanceof OwnerDownError) && handovers.mayExplain(heldSinceMs);
  }
}

function isRepeatable({ body, isBodyUsed }: Exchange, error: unknown): boolean {
  if (!isPicoError(error, "unavailable") || (isBodyUsed && body === null)) return false;
  // A longer delay is for a cause that outlasts a handover, such as a limit or a node that must be upgraded.
  return Number(error.details.retryAfterSeconds ?? 1) <= 1;
}
