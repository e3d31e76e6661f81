/**
 * Remembers for a short time where a stream's reads were redirected. A busy stream is polled hundreds of times a second, and each poll
 * would otherwise also cost a request at the node that the client was given.
 */
import type { ClientClock } from "../core/environment.ts";
import type { HttpResponse } from "../http/transport.ts";

/** Shorter than a failover. The client's own node would then know the new owner, while the old one may never respond. */
const KEPT_MS = 3000;

export class OwnerAddress {
  readonly #clock: ClientClock;
  readonly #pathname: string;
  #address: string | undefined;
  #untilMs = Number.NEGATIVE_INFINITY;

  /** `path` may have a query. */
  constructor(clock: ClientClock, path: string) {
    this.#clock = clock;
    this.#pathname = withoutQuery(path);
  }

  /** Calls `attempt` with the owner's URL, or with undefined if it is not known. A failure makes it unknown. */
  async send(attempt: (address: string | undefined) => Promise<HttpResponse>): Promise<HttpResponse> {
    try {
      const response = await attempt(this.#clock.monotonicMs() < this.#untilMs ? this.#address : undefined);
      if (response.isRedirected) this.#note(withoutQuery(response.url));
      return response;
    } catch (error) {
      this.#address = undefined;
      throw error;
    }
  }

  #note(url: string): void {
    this.#address = url.endsWith(this.#pathname) ? url.slice(0, -this.#pathname.length) : undefined;
    this.#untilMs = this.#clock.monotonicMs() + KEPT_MS;
  }
}

function withoutQuery(url: string): string {
  return url.split("?", 1)[0] ?? "";
}
