/**
 * The headers that a node adds when it forwards a request to a stream's owner. The cluster secret shows that a node of the
 * cluster wrote them. Without the secret they are untrusted client input and are ignored.
 */
import { timingSafeEqual } from "node:crypto";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { clientAddressOf, type Exchange, type ForwardInfo, type HeaderRecord, reachedAt } from "./exchange.ts";

/** Lower-case names. A client's own values for these headers are never forwarded. */
export const FORWARD_HEADERS = {
  /** The cluster's secret. */
  secret: "pico-forwarded",
  /** The `http://host:port` at which the client reached the forwarding node, plus the protocol's mount path. */
  base: "pico-forwarded-base",
  /** The origin that may read the response, as determined by the forwarding node. */
  origin: "pico-forwarded-origin",
  /** The client's address, a space, and the secret again, without which the receiver ignores the address. */
  client: "pico-forwarded-client",
} as const;

const BASE_FORM = /^([a-z]+:\/\/[^/]+)?(\/.*)?$/;

export class ForwardHeaders {
  /** `secret` returns null until the cluster secret is loaded. */
  constructor(private readonly secret: () => string | null) {}

  /** Returns null if the request came directly from a client. */
  read(headers: HeaderRecord): ForwardInfo | null {
    const given = headers[FORWARD_HEADERS.secret];
    if (given === undefined || !this.#isSecret(given)) return null;
    const [, reached, basePath = ""] = BASE_FORM.exec(headers[FORWARD_HEADERS.base] ?? "") ?? [];
    const [address = null, proof = ""] = headers[FORWARD_HEADERS.client]?.split(" ") ?? [];
    const clientAddress = this.#isSecret(proof) ? address : null;
    return { reachedAt: reached ?? null, basePath, allowOrigin: headers[FORWARD_HEADERS.origin] ?? null, clientAddress };
  }

  /** Returns the headers to add, or null until the cluster secret is loaded. */
  write(exchange: Exchange): Readonly<Record<string, string>> | null {
    const secret = this.secret();
    if (secret === null) return null;
    const base = (reachedAt(exchange) ?? "") + exchange.basePath;
    const address = clientAddressOf(exchange);
    return {
      [FORWARD_HEADERS.secret]: secret,
      ...(base === "" ? {} : { [FORWARD_HEADERS.base]: base }),
      ...(exchange.allowOrigin === null ? {} : { [FORWARD_HEADERS.origin]: exchange.allowOrigin }),
      ...(address === null ? {} : { [FORWARD_HEADERS.client]: `${address} ${secret}` }),
    };
  }

  /** Compares in constant time, so that the secret cannot be guessed one character at a time. */
  #isSecret(given: string): boolean {
    const secret = this.secret();
    if (secret === null) return false;
    const [expected, found] = [utf8Encoder.encode(secret), utf8Encoder.encode(given)];
    return expected.length === found.length && timingSafeEqual(expected, found);
  }
}
