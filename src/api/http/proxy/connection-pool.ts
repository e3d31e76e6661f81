/**
 * Keep-alive connections to other nodes.
 *
 * Forwarding uses `node:http` rather than `fetch`. Bun's `fetch` resends a `PUT` or a `DELETE` by itself if a kept connection turns out
 * to be closed. It also limits the requests of the whole process, so forwarded live reads would keep the object store waiting.
 */
import http from "node:http";
import https from "node:https";
import { isIP } from "node:net";
import type { Trust, TrustSource } from "../../../io/tls/sources.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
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
  #https = httpsAgentFor(undefined);
  /** What `#https` was created for. */
  #trust: Trust | undefined;
  /** The handshake problem that was last logged for each origin, until a request there succeeds. */
  readonly #loggedProblems = new Map<string, string>();

  constructor(private readonly tls: PeerTls | null = null) {}

  request(address: URL, options: Pick<http.RequestOptions, "method" | "path" | "headers">): http.ClientRequest {
    if (address.protocol !== "https:") return http.request(address, { ...options, agent: this.#http });
    this.#followTrust();
    // By default the certificate is checked against the `Host` header, which in a relayed request is the client's.
    const servername = isIP(address.hostname.replace(/^\[|\]$/g, "")) === 0 ? address.hostname : "";
    const request = https.request(address, { ...options, servername, agent: this.#https });
    request.once("error", (error) => this.#logHandshakeError(address.origin, error));
    if (this.#loggedProblems.size > 0) request.once("response", () => this.#loggedProblems.delete(address.origin));
    return request;
  }

  #followTrust(): void {
    const trust = this.tls?.trust?.current;
    if (trust === this.#trust) return;
    const previous = this.#https;
    this.#trust = trust;
    this.#https = httpsAgentFor(trust);
    this.#https.maxFreeSockets = previous.maxFreeSockets;
    previous.maxFreeSockets = 0;
    closeIdle(previous);
  }

  #logHandshakeError(address: string, error: unknown): void {
    const reason = describeHandshakeError(error);
    if (reason === null || this.#loggedProblems.get(address) === reason) return;
    this.#loggedProblems.set(address, reason);
    this.tls?.log.warn("TLS handshake with peer failed", { address, reason });
  }

  /** Closes the idle connections, so that the next request opens a new one. */
  closeIdle(): void {
    closeIdle(this.#http);
    closeIdle(this.#https);
  }

  /** Closes the idle connections, and the others when their requests end. */
  close(): void {
    this.#http.maxFreeSockets = 0;
    this.#https.maxFreeSockets = 0;
    this.closeIdle();
  }
}

function httpsAgentFor(trust: Trust | undefined): https.Agent {
  // NODE_TLS_REJECT_UNAUTHORIZED=0, set for the sake of an object store, must not expose the cluster secret.
  return new https.Agent({ ...AGENT_OPTIONS, ...trust, rejectUnauthorized: true });
}

function closeIdle(agent: http.Agent): void {
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}
