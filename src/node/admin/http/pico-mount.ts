/**
 * Serves the Pico protocol under `/pico` on the admin listener, with the same handler as the Pico listener. It exists
 * for the pages served here, which may not call any other origin. The admin listener's origin policy applies.
 */

import { openPicoContext, type PicoContext } from "../../../api/http/pico/context.ts";
import { picoProtocol } from "../../../api/http/pico/handler.ts";
import type { ProtocolContext } from "../../../api/http/pipeline/context.ts";
import { Pipeline } from "../../../api/http/pipeline/pipeline.ts";
import type { StartGate } from "../../../api/http/pipeline/start-gate.ts";
import { type Exchange, mountedAt } from "../../../api/http/server/exchange.ts";
import type { OriginPolicy } from "../../../api/http/server/origin-policy.ts";
import type { RequestObserver } from "../../../api/http/server/request-stats.ts";
import type { InvariantError } from "../../../lib/assert.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { quoteInput } from "../../../wire/quote-input.ts";

export const PICO_PATH = "/pico";

/** Allowed values of `Sec-Fetch-Dest`: a `fetch` by a script, or a navigation that shows the response in a sandbox. */
const ALLOWED_DESTINATIONS: ReadonlySet<string> = new Set(["empty", "document"]);

export function isBelowPico(rawPath: string): boolean {
  return rawPath.startsWith(PICO_PATH) && (rawPath.length === PICO_PATH.length || rawPath.charCodeAt(PICO_PATH.length) === 0x2f);
}

export interface PicoMountDeps {
  /** Decides which web pages may send requests. */
  readonly policy: OriginPolicy;
  readonly log: ProtocolContext["log"];
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Notified of every response, including those sent before the node is serving. */
  readonly observer?: RequestObserver | undefined;
  readonly startGate?: StartGate | undefined;
}

export class PicoMount {
  readonly #pipeline: Pipeline;
  #context: PicoContext | null = null;
  #isOpen = false;

  constructor({ policy, log, clock, observer, startGate }: PicoMountDeps) {
    const pico = picoProtocol(() => (this.#isOpen ? this.#context : null), log);
    const handle = (exchange: Exchange) => {
      checkDestination(exchange);
      return pico.handle(exchange);
    };
    // A request that is in flight when the mount closes may still hit a broken invariant.
    const onInvariantBroken = (error: InvariantError) => this.#context?.onInvariantBroken(error);
    this.#pipeline = new Pipeline({ ...pico, handle }, { policy, clock, observer, startGate, onInvariantBroken });
  }

  /** Starts serving the node's streams. Until then, a request that no longer waits for the start fails with `unavailable`. */
  open(base: ProtocolContext): void {
    this.#context = openPicoContext(base);
    this.#isOpen = true;
  }

  /** Makes new requests fail with `unavailable`. Requests in flight continue. */
  close(): void {
    this.#isOpen = false;
  }

  /** Handles a request whose path satisfies `isBelowPico`. */
  handle(exchange: Exchange): MaybePromise<Response> {
    return this.#pipeline.handle(mountedAt(exchange, PICO_PATH));
  }
}

/**
 * Records are untrusted content, but here they share the dashboard's origin. Without this check, markup injected into
 * a page could load a record as a script, and the page's Content-Security-Policy would allow it.
 */
function checkDestination(exchange: Exchange): void {
  const destination = exchange.headers["sec-fetch-dest"];
  if (destination === undefined || ALLOWED_DESTINATIONS.has(destination)) return;
  throw new PicoError("forbidden_origin", `records are data: a page may fetch them, not load them as ${quoteInput(destination)}`);
}
