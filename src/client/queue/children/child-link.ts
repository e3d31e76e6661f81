/** What a call needs of its children's queue, beyond the public methods. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { describeValue } from "../../core/arguments/input.ts";
import type { QueueRoutes } from "../core/routes.ts";
import type { Tracing } from "../core/tracing.ts";
import { mistakeInCall } from "./call-names.ts";

export interface ChildLink {
  /** The URL of the queue's client. */
  readonly url: string;
  readonly routes: QueueRoutes;
  readonly tracing: Tracing;
  send(record: NewRecord): Promise<string>;
  /** Rejects with `bad_request` unless the queue is fair. A queue from an older copy of the client lacks it. */
  requireFair?(): Promise<void>;
}

/**
 * Throws a `PermanentError` unless `queue` is a queue at the worker's URL. The worker's server looks for the children by their queue's name,
 * so it would report those on another server as lost, and could not cancel them. The class is not checked, because the queue may come from
 * another copy of the client.
 */
export function linkOf(name: string, queue: unknown, workerUrl: string): ChildLink {
  const link = (queue as { linkForChildren?(): ChildLink } | null | undefined)?.linkForChildren?.();
  if (link === undefined) throw mistakeInCall(name, `has ${describeValue(queue)} in place of a queue; pass client.queue(name)`);
  if (link.url === workerUrl) return link;
  const remedy = "get both queues from one client, even if both URLs lead to the same server or cluster, and then redrive the job";
  throw mistakeInCall(name, `has a queue at ${link.url}, but its job is at ${workerUrl}; ${remedy}`);
}
