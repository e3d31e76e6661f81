/**
 * Adaptive timeout for queries that failover depends on. It starts short, to detect half-open connections quickly. If the
 * replacement connection also times out, the server is the cause: while it waits for a standby, it keeps abandoned connections
 * open. The timeout therefore doubles each time, to avoid exhausting the server's connections.
 */
import { SQL_CALL_TIMEOUT_MS } from "../sqlite/limits.ts";
import { POSTGRES_FAILOVER_CALL_MS } from "./limits.ts";

export class AdaptiveTimeout {
  #ms = POSTGRES_FAILOVER_CALL_MS;

  /** The current timeout, measured from when the query is sent. */
  get ms(): number {
    return this.#ms;
  }

  recordSuccess(): void {
    this.#ms = POSTGRES_FAILOVER_CALL_MS;
  }

  recordTimeout(): void {
    this.#ms = Math.min(this.#ms * 2, SQL_CALL_TIMEOUT_MS);
  }
}
