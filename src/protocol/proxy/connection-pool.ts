/**
 * Keep-alive connections to other nodes.
 *
 * Forwarding uses `node:http` rather than `fetch`. Bun's `fetch` resends a request, even an append, if a kept connection turns out
 * to be closed. It also limits the requests of the whole process, so forwarded live reads would keep the object store waiting.
 */
import http from "node:http";
import https from "node:https";

/** Idle connections are closed sooner than their owner would close them. */
const AGENT_OPTIONS: http.AgentOptions = { keepAlive: true, maxFreeSockets: 64, timeout: 20_000 };

export class ConnectionPool {
  readonly #http = new http.Agent(AGENT_OPTIONS);
  readonly #https = new https.Agent(AGENT_OPTIONS);

  request(address: URL, options: Pick<http.RequestOptions, "method" | "path" | "headers">): http.ClientRequest {
    const isSecure = address.protocol === "https:";
    return (isSecure ? https : http).request(address, { ...options, agent: isSecure ? this.#https : this.#http });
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
