/** `DELETE`, the same in both protocols. */

import { onlySignal } from "../core/arguments/option-names.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import { assertWholeStream } from "../core/stream/stream-path.ts";
import type { Transport } from "./transport.ts";

/**
 * Returns false if the stream did not exist. Returns true if it is missing after an attempt whose response was lost, because that
 * attempt may have deleted it.
 */
export async function deleteStream(transport: Transport, path: string, options: CallOptions): Promise<boolean> {
  const signal = onlySignal("delete", options);
  assertWholeStream(path, "delete");
  try {
    await transport.request({ method: "DELETE", path, isRepeatable: true, signal });
    return true;
  } catch (error) {
    if (isStreamError(error, "not_found")) return error.isOutcomeUnknown;
    throw error;
  }
}
