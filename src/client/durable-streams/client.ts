/** The Durable Streams client: opens streams by name. The protocol has no list or trim operation. */
import type { ClientOptions } from "../core/options.ts";
import { normalizeName } from "../core/stream-path.ts";
import { Transport } from "../http/transport.ts";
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
  readonly #transport: Transport;

  /** Throws `bad_request` if `url` is invalid. */
  constructor(options: ClientOptions) {
    this.#transport = new Transport(options, durableStreamsError);
  }

  /**
   * Returns a handle without sending a request. Adds a leading slash if the name has none. Throws `bad_request` if the name is
   * invalid.
   */
  stream(name: string, options: DurableStreamOptions = {}): DurableStream {
    return new DurableStream(this.#transport, normalizeName(name), options);
  }
}
