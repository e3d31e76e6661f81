/** Tells a missing stream from a server that lacks a route. Both respond with 404. */
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import { ifDenied } from "./denied.ts";
import type { Transport } from "./transport.ts";

export interface StreamRoute {
  /** The stream's own path. */
  readonly path: string;
  /** What a server without the route does not support. */
  readonly feature: string;
  readonly signal: AbortSignal | undefined;
}

/** Returns the result of `send`. Throws `not_found` if the stream is missing, and `unsupported` if the route is. */
export async function requestRoute<T>(transport: Transport, { path, feature, signal }: StreamRoute, send: () => Promise<T>): Promise<T> {
  try {
    return await send();
  } catch (error) {
    if (!mayLackRoute(error)) throw error;
    // If it is the stream that is missing, this request reports that.
    await ifDenied(transport.request({ method: "HEAD", path, isRepeatable: true, signal }), () => Promise.reject(error));
  }
  // The stream exists now, but it may have been created after the first request.
  try {
    return await send();
  } catch (error) {
    if (!mayLackRoute(error)) throw error;
    throw new StreamError("unsupported", `the server does not support ${feature}; upgrade it`, { cause: error });
  }
}

function mayLackRoute(error: unknown): boolean {
  return isStreamError(error, "not_found") || isStreamError(error, "method_not_allowed");
}
