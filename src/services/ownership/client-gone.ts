/**
 * A request must not begin once its client has gone. The client has given up, and may since have done things that the request would undo:
 * a late purge destroys the jobs that were sent meanwhile. So a request checks after each wait, up to its first effect. From then on it
 * does not, because it must not stop half way.
 */
import { unavailable } from "../../lib/errors.ts";

/** Throws `unavailable` if `clientGone` has aborted. Work that a node does for itself has no such signal. */
export function requireClient(clientGone: AbortSignal | undefined): void {
  if (clientGone?.aborted === true) throw unavailable("the client disconnected");
}
