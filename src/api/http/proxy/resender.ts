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
import { isOverload, isPicoError } from "../../../lib/errors.ts";
import type { Handovers } from "../../../services/ownership/handovers.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import { HOLD_MS_MAX, type RequestHolds } from "../../../services/ownership/request-holds.ts";
import type { ListenerKind, RouteElsewhere } from "../../../services/ownership/router.ts";
import type { Exchange, ExchangeHandler } from "../server/exchange.ts";
import { stopMetering } from "../server/metering.ts";
import type { RequestForwarder } from "./forwarder.ts";
import { RELAYED_HEADER } from "./headers.ts";

/** After a failed connection, new requests avoid the peer for this long. */
export const AVOID_PEER_MS = 1000;

/** Returns what the request's route declares, or undefined for a stream's own path. */
export type RouteLookup = (exchange: Exchange) => { readonly isPoll?: boolean } | undefined;

export interface ResenderDeps {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly handovers: Pick<Handovers, "mayExplainRejection" | "substitutes">;
  readonly holds: Pick<RequestHolds, "pause">;
  readonly forwarder: Pick<RequestForwarder, "relay">;
  readonly listener: ListenerKind;
  readonly routeOf: RouteLookup;
  /** Aborts when the node begins to stop. */
  readonly stopping: AbortSignal;
}

export class Resender {
  /** By address, when a relayed request last failed to reach a peer. The view of a stopping node may never show that it has ended. */
  readonly #unreachableAtMs = new Map<string, number>();
  #turn = 0;

  constructor(
    private readonly deps: ResenderDeps,
    private readonly serveHere: ExchangeHandler,
  ) {}

  /** Serves a client's request that has been authorized. */
  async serve(exchange: Exchange): Promise<Response> {
    const { clock, holds, stopping } = this.deps;
    const arrivedMs = clock.monotonicMs();
    let heldSinceMs = stopping.aborted ? arrivedMs : null;
    for (;;) {
      try {
        return await this.#attempt(exchange, heldSinceMs ?? arrivedMs);
      } catch (error) {
        heldSinceMs ??= clock.monotonicMs();
        if (!isRepeatable(exchange, error) || !this.#isWorthRepeating(exchange, error, heldSinceMs)) throw error;
        // The first attempt may have been held already. Holds that add up would outlast the client's timeout, and hide the rejection.
        if (clock.monotonicMs() - (this.#mayBePoll(exchange) ? heldSinceMs : arrivedMs) >= HOLD_MS_MAX) throw error;
        if (!(await holds.pause(exchange.request.signal))) throw error;
        exchange.grant?.checkValid();
        // A poll may have used up most of its wait, and of its client's timeout.
        exchange.isWaitBrief = true;
      }
    }
  }

  #mayBePoll(exchange: Exchange): boolean {
    return exchange.method === "GET" || this.deps.routeOf(exchange)?.isPoll === true;
  }

  #attempt(exchange: Exchange, heldSinceMs: number): MaybePromise<Response> {
    const substitutes = this.deps.stopping.aborted ? this.#substitutesFor(exchange, heldSinceMs) : [];
    const substitute = substitutes.length === 0 ? undefined : substitutes[this.#turn++ % substitutes.length];
    return substitute === undefined ? this.serveHere(exchange) : this.#relay(exchange, substitute, heldSinceMs);
  }

  async #relay(exchange: Exchange, substitute: RouteElsewhere, heldSinceMs: number): Promise<Response> {
    // The response comes from another node, which does its own ownership check.
    exchange.gate = null;
    exchange.isWaitBrief = true;
    // The peer applies the token's limits, and may forward the request back to this node, which then counts it.
    stopMetering(exchange);
    try {
      return await this.deps.forwarder.relay(exchange, substitute);
    } catch (error) {
      if (!(error instanceof OwnerDownError) || exchange.request.signal.aborted) throw error;
      this.#unreachableAtMs.set(substitute.address, this.deps.clock.monotonicMs());
      return this.#attempt(exchange, heldSinceMs);
    }
  }

  /** A request is relayed only once, or two stopping nodes would pass it back and forth. */
  #substitutesFor({ headers }: Exchange, heldSinceMs: number): readonly RouteElsewhere[] {
    if (headers[RELAYED_HEADER] !== undefined) return [];
    const avoided = [...this.#unreachableAtMs].filter(([, failedAtMs]) => heldSinceMs - failedAtMs < AVOID_PEER_MS);
    return this.deps.handovers.substitutes(this.deps.listener, new Set(avoided.map(([address]) => address)));
  }

  #isWorthRepeating(exchange: Exchange, error: unknown, heldSinceMs: number): boolean {
    const { handovers, stopping } = this.deps;
    if (stopping.aborted) return this.#substitutesFor(exchange, heldSinceMs).length > 0;
    // A request whose owner is down has already been held for as long as a failover could be expected.
    return !(error instanceof OwnerDownError) && handovers.mayExplainRejection();
  }
}

function isRepeatable({ body, isBodyUsed }: Exchange, error: unknown): boolean {
  if (!isPicoError(error, "unavailable") || (isBodyUsed && body === null)) return false;
  // Repeats would add to the load that the owner is shedding.
  if (isOverload(error)) return false;
  // A longer delay is for a cause that outlasts a handover, such as a limit or a node that must be upgraded.
  return Number(error.details.retryAfterSeconds ?? 1) <= 1;
}
