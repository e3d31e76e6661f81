/** Opens one stream without a `PicoClient`, whose methods would put every feature into the bundle of a web page. */
import { checkClientOptions } from "../core/arguments/client-options.ts";
import type { ClientOptions } from "../core/options.ts";
import { normalizeName } from "../core/stream/stream-path.ts";
import { Transport } from "../http/transport.ts";
import { sharedAppendsOf } from "../sharing/shared-appends.ts";
import { picoError } from "./errors.ts";
import { PicoStream } from "./stream.ts";

/**
 * Like `PicoClient.stream`, for a web page: its bundle then has no code for queues, groups or relays. Throws `bad_request` if the name
 * or an option is invalid.
 */
export function openStream(name: string, options: ClientOptions & { readonly shareAppends?: boolean | undefined }): PicoStream {
  checkClientOptions("openStream", options, ["shareAppends"]);
  const transport = new Transport(options, picoError);
  return new PicoStream(transport, normalizeName(name), null, sharedAppendsOf(transport, options.shareAppends));
}
