/** `DELETE`, the same in both protocols. */
import { isStreamError } from "../core/stream-error.ts";
import { assertWholeStream } from "../core/stream-path.ts";
import type { Transport } from "./transport.ts";

/**
 * Returns false if the stream did not exist. Returns true if it is missing after an attempt whose response was lost, because that
 * attempt may have deleted it.
 */
export async function deleteStream(transport: Transport, path: string, signal: AbortSignal | undefined): Promise<boolean> {
  assertWholeStream(path, "delete");
  try {
    await transport.request({ method: "DELETE", path, isRepeatable: true, signal });
    return true;
  } catch (error) {
    if (isStreamError(error, "not_found")) return error.isOutcomeUnknown;
    throw error;
  }
}
