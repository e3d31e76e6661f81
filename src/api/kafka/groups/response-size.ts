/** Bounds a response that grows with what is stored: a small request can name a large group or offset many times. */
import { MIB } from "../../../lib/units.ts";
import { KafkaError } from "../wire/errors.ts";
import type { GroupCall } from "./group-call.ts";

const RESPONSE_BYTES_MAX = 64 * MIB;

export class ResponseSize {
  #bytes = 0;

  constructor(private readonly call: Pick<GroupCall, "context" | "client">) {}

  /** Throws, which closes the connection, if the response is too large or the node has no memory for it. */
  add(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes > RESPONSE_BYTES_MAX) {
      throw new KafkaError("INVALID_REQUEST", `the response would exceed ${RESPONSE_BYTES_MAX} bytes; ask for fewer groups`);
    }
    this.call.client.reserveResponse(this.#bytes);
  }
}
