/**
 * Brings a request to the node that serves its stream: this one, or another by a redirect or by forwarding.
 *
 * The router is asked first, from memory. Where the streams of this node find out later that another node owns the
 * stream (its name was new to the view, somebody else created it first, it moved meanwhile), nothing has been done
 * for the request yet, and the router is asked once more.
 */
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import type { ListenerKind, Route, Router } from "../../ownership/router.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { type Exchange, targetOf } from "../http/exchange.ts";
import type { RequestForwarder } from "../proxy/forwarder.ts";

export interface RoutedStreamsParts {
  readonly router: Router;
  /** Null: clients are redirected. */
  readonly forwarder: RequestForwarder | null;
  readonly listener: ListenerKind;
  /** The answer that sends a client to `location`. */
  readonly redirect: (exchange: Exchange, location: string) => Response;
}

export class RoutedStreams {
  constructor(private readonly parts: RoutedStreamsParts) {}

  /** `serve` where the stream is this node's; where it is not, or cannot be opened now, `serveCommitted`, which asks no owner. */
  follow(
    exchange: Exchange,
    name: string,
    serve: () => MaybePromise<Response>,
    serveCommitted: (() => MaybePromise<Response>) | null = null,
  ): MaybePromise<Response> {
    const route = this.parts.router.route(name, this.parts.listener);
    if (serveCommitted !== null) {
      const isHere = !(route instanceof Promise) && route.kind === "here";
      return this.#orCommitted(exchange, isHere ? serve : null, serveCommitted);
    }
    if (route instanceof Promise) return route.then((settled) => this.#follow(settled, exchange, serve));
    return route.kind === "here" ? serve() : this.#follow(route, exchange, serve);
  }

  /** Another answer to what was refused with `error`; throws that where there is none. */
  async again(exchange: Exchange, error: unknown): Promise<Response> {
    const name = ownedElsewhere(error);
    if (name === null || exchange.forwarded !== null) throw error;
    return this.follow(exchange, name, () => {
      throw error;
    });
  }

  async #orCommitted(
    exchange: Exchange,
    serve: (() => MaybePromise<Response>) | null,
    serveCommitted: () => MaybePromise<Response>,
  ): Promise<Response> {
    let refusal: unknown = null;
    try {
      if (serve !== null) return await serve();
    } catch (error) {
      // A stream that nobody owns is this node's only once the database says so.
      if (!isPicoError(error, "unavailable")) throw error;
      refusal = error;
    }
    // It tells nothing that an owner knows.
    exchange.gate = null;
    try {
      return await serveCommitted();
    } catch (error) {
      // What only an owner can do, such as a live read, is to be asked for again.
      throw refusal !== null && isPicoError(error, "bad_request") ? refusal : error;
    }
  }

  #follow(route: Route, exchange: Exchange, serve: () => MaybePromise<Response>): MaybePromise<Response> {
    switch (route.kind) {
      case "here":
        return serve();
      case "unavailable":
        throw new PicoError("unavailable", route.reason, { retryAfterSeconds: route.retryAfterSeconds });
      case "elsewhere":
        // Two nodes that each take the other for the owner would send it back and forth.
        if (exchange.forwarded !== null) {
          throw unavailable("the stream has moved, and this request was forwarded once");
        }
        // What comes is another owner's word.
        exchange.gate = null;
        if (this.parts.forwarder !== null) return this.parts.forwarder.forward(exchange, route);
        return this.parts.redirect(exchange, `${route.address}${targetOf(exchange)}`);
    }
  }
}

/** The stream that a refusal says another node owns; null: it says nothing of the kind. */
export function ownedElsewhere(error: unknown): string | null {
  if (!isPicoError(error, "unavailable")) return null;
  const { ownedElsewhere: name } = error.facts;
  return typeof name === "string" ? name : null;
}
