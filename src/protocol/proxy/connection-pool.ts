/**
 * Keep-alive connections to other nodes.
 *
 * Forwarding uses `node:http` rather than `fetch`. Bun's `fetch` resends a request, even an append, if a kept connection turns out
 * to be closed. It also limits the requests of the whole process, so forwarded live reads would keep the object store waiting.
 */
import http from "node:http";
import https from "node:https";
import type { SecureContext } from "node:tls";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { TrustSource } from "../../tls/sources.ts";
import { describeHandshakeError } from "./handshake-errors.ts";

/** Idle connections are closed sooner than their owner would close them. */
const AGENT_OPTIONS: http.AgentOptions = { keepAlive: true, maxFreeSockets: 64, timeout: 20_000 };

/** How other nodes' certificates are verified. */
export interface PeerTls {
  /** If null, the default roots apply. */
  readonly trust: TrustSource | null;
  readonly log: Pick<Logger, "warn">;
}

export class ConnectionPool {
  readonly #http = new http.Agent(AGENT_OPTIONS);
  // NODE_TLS_REJECT_UNAUTHORIZED=0, set for the sake of an object store, must not expose the cluster secret.
  readonly #https = new https.Agent({ ...AGENT_OPTIONS, rejectUnauthorized: true });
  /** The handshake problem that was last logged for each origin, until a request there succeeds. */
  readonly #loggedProblems = new Map<string, string>();

  constructor(private readonly tls: PeerTls | null = null) {}

  request(address: URL, options: Pick<http.RequestOptions, "method" | "path" | "headers">): http.ClientRequest {
    if (address.protocol !== "https:") return http.request(address, { ...options, agent: this.#http });
    const secureContext = this.tls?.trust?.current;
    const verification: { secureContext?: SecureContext } = secureContext === undefined ? {} : { secureContext };
    const request = https.request(address, { ...options, ...verification, agent: this.#https });
    request.once("error", (error) => this.#logHandshakeError(address.origin, error));
    if (this.#loggedProblems.size > 0) request.once("response", () => this.#loggedProblems.delete(address.origin));
    return request;
  }

  #logHandshakeError(address: string, error: unknown): void {
    const reason = describeHandshakeError(error);
    if (reason === null || this.#loggedProblems.get(address) === reason) return;
    this.#loggedProblems.set(address, reason);
    this.tls?.log.warn("TLS handshake with peer failed", { address, reason });
  }

  /** Closes the idle connections, so that the next request opens a new one. */
  closeIdle(): void {
    for (const agent of [this.#http, this.#https]) {
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    }
  }

  /** Closes the idle connections, and the others when their requests end. */
  close(): void {
    this.#http.maxFreeSockets = 0;
    this.#https.maxFreeSockets = 0;
    this.closeIdle();
  }
}
