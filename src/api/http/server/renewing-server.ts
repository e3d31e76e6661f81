/**
 * A TLS server that follows a certificate source. Bun cannot change the certificate of a running server, so a renewal retires the
 * server and starts another on the same port. A retired server finishes its requests, live reads included.
 *
 * Retiring closes idle HTTP/1.1 connections at once and unannounced, so a client that sends requests back to back would lose one.
 * New requests are therefore held for a moment before the switch. That makes the connections of such clients busy, and Bun closes a
 * busy one after a response that says `Connection: close`.
 */

import type { Server } from "bun";
import type { CertificatePair } from "../../../io/tls/certificate-pair.ts";
import type { ListenerTls } from "../../../io/tls/sources.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import type { Exchange, ExchangeHandler } from "./exchange.ts";

/** Longer than the round trip to most clients. */
export const RENEWAL_HOLD_MS = 200;

export interface RenewingServerOptions extends ListenerTls {
  readonly clock: Clock;
  readonly handle: ExchangeHandler;
  /** 0 picks a free port, which renewals keep. */
  readonly port: number;
  readonly bind: (port: number, handle: ExchangeHandler, pair: CertificatePair) => Server<unknown>;
}

export class RenewingServer {
  readonly port: number;
  readonly #options: RenewingServerOptions;
  readonly #retired = new Set<Server<unknown>>();
  readonly #stopping = new AbortController();
  readonly #unsubscribe: () => void;
  #current: Server<unknown>;
  /** Resolves after the switch. Null unless a renewal is in progress. */
  #renewal: Promise<void> | null = null;

  constructor(options: RenewingServerOptions) {
    this.#options = options;
    this.#current = this.#bind(options.port);
    this.port = this.#current.port ?? options.port;
    this.#unsubscribe = options.certificates.subscribe(() => {
      this.#renewal ??= this.#renew();
    });
  }

  /** The current server, and the retired ones that still have connections. */
  get servers(): readonly Server<unknown>[] {
    return [this.#current, ...this.#retired];
  }

  /** Releases held requests and ignores further changes. The caller stops `servers`. */
  stopRenewing(): void {
    this.#unsubscribe();
    this.#stopping.abort();
  }

  #bind(port: number): Server<unknown> {
    const { bind, certificates } = this.#options;
    return bind(port, (exchange) => this.#handle(exchange), certificates.current);
  }

  async #renew(): Promise<void> {
    const { clock, onLost } = this.#options;
    await sleep(clock, RENEWAL_HOLD_MS, this.#stopping.signal);
    this.#renewal = null;
    if (this.#stopping.signal.aborted) return;
    const previous = this.#current;
    const drained = previous.stop();
    try {
      this.#current = this.#bind(this.port);
    } catch (error) {
      onLost(error);
      return;
    }
    this.#retired.add(previous);
    void drained.then(() => this.#retired.delete(previous));
  }

  #handle(exchange: Exchange): Response | Promise<Response> {
    const { handle } = this.#options;
    return this.#renewal === null ? handle(exchange) : this.#renewal.then(() => handle(exchange));
  }
}
