/** A call must not need more rights than its own request, so a lookup that the token does not allow has a fallback. */
import { isStreamError } from "../core/errors/stream-error.ts";

/** Returns the result of `request`, or that of `fallback` if the token does not allow the request. */
export function ifDenied<T, Fallback>(request: Promise<T>, fallback: () => Fallback | Promise<Fallback>): Promise<T | Fallback> {
  return request.catch((error: unknown) => (isStreamError(error, "permission_denied") ? fallback() : Promise.reject(error)));
}
