/** Calls webhooks. It resolves the host itself and connects to an address that the policy has allowed, so DNS cannot change its mind. */

import { lookup } from "node:dns/promises";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { isIP } from "node:net";
import { urlToHttpOptions } from "node:url";
import { SharedCalls } from "../../../lib/async/shared-calls.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import type { WebhookRequest, WebhookResponse, WebhookTransport } from "../../../services/subscriptions/subscription-service.ts";
import { ConnectionLost, OwnerRequest } from "../proxy/owner-request.ts";
import { singleChunk } from "../server/request-body.ts";
import { hostOf, type WebhookPolicy } from "./policy.ts";

const RESOLVE_MS_MAX = 5000;
/** A host's further addresses are tried if no connection can be made. */
const ADDRESSES_TRIED_MAX = 4;
const RESPONSE_BYTES_MAX = 64 * KIB;

export type Resolver = (host: string) => Promise<readonly string[]>;

async function resolveWithSystem(host: string): Promise<string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

export class WebhookClient implements WebhookTransport {
  /** A lookup cannot be cancelled, so those of a host whose name server hangs would otherwise pile up. */
  readonly #lookups: SharedCalls<readonly string[]>;

  constructor(
    private readonly clock: Clock,
    private readonly policy: WebhookPolicy,
    private readonly resolve: Resolver = resolveWithSystem,
  ) {
    this.#lookups = new SharedCalls(clock, () => false);
  }

  /** A host that does not resolve yet is judged as if it were public. Every call checks again. */
  async findProblem(text: string): Promise<string | null> {
    const url = new URL(text);
    const addresses = await this.#addressesOf(url).catch(() => []);
    if (addresses.length === 0) return this.policy.findProblemIfPublic(url);
    const problems = addresses.map((address) => this.policy.findProblem(url, address));
    return problems.includes(null) ? null : (problems[0] ?? null);
  }

  async post(request: WebhookRequest, signal: AbortSignal): Promise<WebhookResponse> {
    const url = new URL(request.url);
    const addresses = await this.#addressesOf(url);
    const allowed = addresses.filter((address) => this.policy.findProblem(url, address) === null);
    let problem = this.policy.findProblem(url, addresses[0] ?? "");
    for (const address of allowed.slice(0, ADDRESSES_TRIED_MAX)) {
      signal.throwIfAborted();
      try {
        return await this.#postTo(address, url, request, signal);
      } catch (error) {
        problem = `the request to ${url.host} failed (${messageOf(error)})`;
        if (!(error instanceof ConnectionLost) || error.stage !== "connecting") break;
      }
    }
    throw new Error(problem ?? `${url.host} has no address`);
  }

  async #addressesOf(url: URL): Promise<readonly string[]> {
    const host = hostOf(url);
    if (isIP(host) !== 0) return [host];
    const addresses = this.#lookups.run(host, () => this.resolve(host));
    if (!(await settlesWithin(this.clock, addresses, RESOLVE_MS_MAX))) throw new Error(`resolving ${host} took too long`);
    return addresses.catch((error: unknown) => {
      throw new Error(`failed to resolve ${host} (${messageOf(error)})`);
    });
  }

  async #postTo(
    address: string,
    url: URL,
    { headers, body, onSent = () => {} }: WebhookRequest,
    signal: AbortSignal,
  ): Promise<WebhookResponse> {
    const host = hostOf(url);
    const options: https.RequestOptions = {
      ...urlToHttpOptions(url),
      hostname: address,
      // The certificate is checked against this name.
      ...(isIP(host) === 0 ? { servername: host } : {}),
      method: "POST",
      headers: { ...headers, host: url.host, "content-length": String(body.length), "user-agent": "PicoMQ" },
      agent: false,
    };
    const outgoing = (url.protocol === "https:" ? https : http).request(options);
    const request = new OwnerRequest(outgoing, { length: body.length, chunks: singleChunk(body) }, this.clock, onSent);
    const abort = () => request.abort("it was cancelled");
    signal.addEventListener("abort", abort, { once: true });
    try {
      const response = await request.response;
      return { status: response.statusCode ?? 0, retryAfter: response.headers["retry-after"], body: await readShortBody(response) };
    } finally {
      signal.removeEventListener("abort", abort);
      outgoing.destroy();
    }
  }
}

/** Returns nothing for a body over the limit, and does not read the rest of it. */
async function readShortBody(response: IncomingMessage): Promise<Uint8Array> {
  let body = Buffer.alloc(0);
  for await (const chunk of response) {
    if (body.length + chunk.length > RESPONSE_BYTES_MAX) return new Uint8Array(0);
    body = Buffer.concat([body, chunk]);
  }
  return body;
}
