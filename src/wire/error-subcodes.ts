/**
 * A subcode tells apart errors that share a code, if a client must handle them differently. It is sent in the header `Pico-Subcode`,
 * because the errors of Durable Streams have no JSON, and a response to `HEAD` has no body. Like codes, subcodes are never renamed.
 *
 * Clients retry a read that gets a `conflict` without a subcode, because its stream may have moved. So a final one needs a subcode.
 */

export type ErrorSubcode =
  | "reserved_path" // a write under `/_sys` that no route takes, such as a request for a route of a later release
  | "auth_off" // the request makes sense only on a node that requires tokens
  | "no_stream"
  | "no_queue"
  | "job_in_doubt" // the queue cannot tell whether the job has ended, or was lost in a restore or an accepted loss
  | "keys_not_tracked" // the queue cannot pause or list keys
  | "cannot_rerun" // the job is not dead, or something else keeps the queue from replacing it
  | "stream_replaced" // the stream was deleted and created again during a search, so its cursor is useless
  | "no_erasure" // the stream exists, but nothing was ever erased from it
  | "erasure_running" // the request can succeed once the erasure in the detail `erasureId` is gone
  | "overloaded" // the node's disk, upload backlog or memory is full
  | "node_stopping" // another node will soon serve the request. `nodeStopping` in `lib/errors.ts` builds this error
  | "wrong_cluster" // the request is meant for another cluster, which used to have this address
  | "schema_registry"; // records cannot be decoded, because the registry is missing or does not respond properly

/** Returns the detail that gives a `PicoError` its subcode. */
export function subcode(value: ErrorSubcode): { readonly subcode: ErrorSubcode } {
  return { subcode: value };
}
