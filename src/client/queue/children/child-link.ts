/** Gives `call` and `callEach` access to the internals of the `PicoQueue` to which they send children. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { describeValue } from "../../core/arguments/input.ts";
import { splitUrls } from "../../nodes/server-urls.ts";
import type { QueueRoutes } from "../core/routes.ts";
import type { Tracing } from "../core/tracing.ts";
import { permanentCallError } from "./call-names.ts";

export interface ChildLink {
  /** The URLs of the queue's client, with commas between them. */
  readonly url: string;
  readonly routes: QueueRoutes;
  readonly tracing: Tracing;
  send(record: NewRecord): Promise<string>;
  /** Rejects with `bad_request` unless the queue is fair. */
  requireFair(): Promise<void>;
}

/**
 * Returns the link to the queue that a handler has passed to the call `name`. Throws a `PermanentError` unless its client shares a
 * URL with the worker's. The worker's server looks for the children by their queue's name, so it would report children on another server as
 * lost, and could not cancel them.
 *
 * It does not use `instanceof`, because the queue may come from another copy of the client library.
 */
export function linkOf(name: string, queue: unknown, workerUrl: string): ChildLink {
  const link = (queue as { linkForChildren?(): ChildLink } | null | undefined)?.linkForChildren?.();
  if (link === undefined) throw permanentCallError(name, `has ${describeValue(queue)} in place of a queue; pass client.queue(name)`);
  const workerUrls = splitUrls(workerUrl);
  if (splitUrls(link.url).some((url) => workerUrls.includes(url))) return link;
  const remedy = "get both queues from one client, even if both URLs lead to the same server or cluster, and then redrive the job";
  throw permanentCallError(name, `has a queue at ${link.url}, but its job is at ${workerUrl}; ${remedy}`);
}
