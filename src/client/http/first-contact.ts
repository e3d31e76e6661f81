/**
 * Says once what a client is waiting for if it has never had a response. That is usually a node that was not started, or a wrong URL, and
 * the retries would hide it for most of a minute. A later outage is most often a failover, so it passes in silence.
 */
import { printWarning } from "../core/environment.ts";
import type { StreamError } from "../core/errors/stream-error.ts";
import { describeFailure } from "./fetch-failure.ts";
import { tlsFailureOf } from "./tls-failure.ts";

/** `npx pico` is not offered, because in the wrong directory it would fetch a stranger's package. */
const REMEDY = 'check the URL, or start a node with "pico serve" ("./node_modules/.bin/pico serve" in an npm project)';

export class FirstContact {
  #isSilent = false;

  noteResponse(): void {
    this.#isSilent = true;
  }

  /** Call it before the pause that precedes a retry. */
  noteRetry({ code, address, cause }: StreamError): void {
    if (this.#isSilent || code !== "transport") return;
    this.#isSilent = true;
    // After a failed handshake a server is there, and the reason has its own remedy.
    const remedy = tlsFailureOf(cause) === null ? `; ${REMEDY}` : "";
    printWarning(`waiting for PicoMQ at ${address}, and retrying: ${describeFailure(cause)}${remedy}`);
  }
}
