/** Tells a request that has done nothing from one whose response was lost. */
import { RequestError, UnreachableError } from "./requests.js";

/** A node responds with 503 only if the request has done nothing. Any other 5xx may also come from a proxy that has passed it on. */
export function mayHaveTakenEffect(error) {
  return error instanceof UnreachableError || (error instanceof RequestError && error.status >= 500 && error.status !== 503);
}
