/** The Durable Streams client: opens streams by name. The protocol has no list or trim operation. */

import { checkClientOptions } from "../core/arguments/client-options.ts";
import { acceptSignals } from "../core/arguments/signal-arguments.ts";
import type { CallOptions, ClientOptions } from "../core/options.ts";
import type { From } from "../core/stream/stream-handle.ts";
import { normalizeName } from "../core/stream/stream-path.ts";
import { type Identity, readIdentity } from "../http/identity.ts";
import { type SignedToken, type SignedUrl, type SignedUrlOptions, type SignOptions, sign, signEventStreamUrl } from "../http/sign.ts";
import { Transport } from "../http/transport.ts";
import { toSearchParameters } from "../live/start-search.ts";
import { durableStreamsError } from "./errors.ts";
import { DurableStream, type DurableStreamOptions } from "./stream.ts";

/**
 * A client for PicoMQ's Durable Streams listener, or any other server of that protocol. It holds no connection, so there is
 * nothing to close.
 *
 * @example
 * ```ts
 * import { DurableStreamsClient } from "picomq/client";
 *
 * const client = new DurableStreamsClient({ url: "http://127.0.0.1:4438" });
 * const chat = client.stream("/rooms/1", { contentType: "application/json" });
 * await chat.create();
 * await chat.appendJson([{ from: "ann", text: "hello" }, { from: "bob", text: "hi" }]);
 * const page = await chat.read();
 * console.log(page.json(), "resume at", page.next);
 * ```
 */
export class DurableStreamsClient {
  static {
    acceptSignals(DurableStreamsClient, { identity: 0, sign: 0, signedUrl: 1 });
  }

  readonly #transport: Transport;

  /** Throws `bad_request` if `url` is invalid, and for an unknown option. */
  constructor(options: ClientOptions) {
    checkClientOptions("DurableStreamsClient", options);
    this.#transport = new Transport(options, durableStreamsError);
  }

  /**
   * Returns a handle without sending a request. Adds a leading slash if the name has none. Throws `bad_request` if the name is
   * invalid.
   */
  stream(name: string, options: DurableStreamOptions = {}): DurableStream {
    return new DurableStream(this.#transport, normalizeName(name), options);
  }

  /** Asks the server who holds the client's token. A web page learns its user's `subject` from it, which an ID token may spell differently. */
  identity(options: CallOptions = {}): Promise<Identity> {
    return readIdentity(this.#transport, options);
  }

  /**
   * Returns a short-lived token for some streams and operations, all of which the client's own token must allow. Revoking that
   * token also ends this one.
   */
  sign(options: SignOptions): Promise<SignedToken> {
    return sign(this.#transport, options);
  }

  /** Signs a token that can read one stream, and returns the URL of its event stream. */
  async signedUrl(name: string, options: SignedUrlOptions<From<string>> = {}): Promise<SignedUrl> {
    const { from = "start" } = options;
    const offset = from === "tail" ? "now" : from === "start" || typeof from === "object" ? "-1" : from;
    return signEventStreamUrl(this.#transport, name, { offset, ...(typeof from === "object" ? toSearchParameters(from) : {}) }, options);
  }
}
