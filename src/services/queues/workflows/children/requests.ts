/**
 * The requests that the coordinator of a parent job's queue and that of its children's queue send to each other. `../calls.ts` connects
 * them to their handlers. Each `…Values` type is the list of one request's arguments.
 *
 * An `OwnerCall<Arguments, Result>` is a function that sends a request to the node that runs a queue, given that queue's id. A job's
 * "first" origin is where it was first sent, before any redrive moved it.
 */
import { liveEntry } from "../../../../metadata/live-entry.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../../metadata/log/refresh-view.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { OwnerCall } from "../../../cluster/owner-calls.ts";
import { queueStreamName } from "../../definitions/queue-service.ts";
import type { CalledQueue } from "../steps/call-format.ts";
import type { Fate } from "./fate.ts";

/** The most children that one request names. */
export const REQUEST_CHILDREN_MAX = 500;

/** A child that the parent's queue waits for. That queue chooses the id, which is only in memory, and by which the end is reported. */
export type NamedChild = readonly [childId: number, ref: string];
/** How a child has ended. `end` is the JSON text of a `JobEnd`: its result, or the reason why it has none. */
export type ChildEnd = readonly [childId: number, end: string];

/** The response to `collectEnds`. The children's queue remembers the listed children for a session, so each request lists only new ones. */
export interface CollectedEnds {
  /** For the next request. Null if the request's session is not known, and all children must be named again. */
  readonly session: number | null;
  readonly ends: readonly ChildEnd[];
  /** Whether to ask again without waiting for a notification. */
  readonly more: boolean;
}

export interface AwaitedPage {
  /** The children whose results a parent has yet to copy. */
  readonly refs: readonly string[];
  /** Null on the last page. */
  readonly next: string | null;
}

export type AwaitedValues = [childQueueId: number, after: string | null];
export type CollectValues = [parentQueueId: number, session: number | null, added: readonly NamedChild[]];
/** `parentQueueId` is null if that queue has been deleted. */
export type CancelValues = [parentQueueId: number | null, parent: string, refs: readonly string[], endedAtMs: number];
/**
 * The arguments of `findFates`. `parents` are first origins. `generation` is how far up the question has travelled: 1 if it is asked for
 * the children of these jobs, 2 if for their grandchildren.
 */
export type FateValues = [parents: readonly JobOrigin[], generation: number];

/** A child in `queue`, and the first origin of a parent of it. `refs` are its first reference, and those of the jobs that it has replaced. */
export interface ChildOfParent {
  readonly parent: JobOrigin;
  readonly queue: string;
  readonly refs: readonly string[];
}
/** `generation` is as in `FateValues`. */
export type AbandonedValues = [children: readonly ChildOfParent[], generation: number];

export interface ChildRequests {
  /** To the children's queue: watch these children too, and return the ends so far (`watchers.ts`). */
  readonly collectEnds: OwnerCall<CollectValues, CollectedEnds>;
  /** To the parents' queue: some children have ended, so send `collectEnds` again. */
  readonly notifyParents: OwnerCall<[childQueueId: number], void>;
  /** To the parents' queue, before children start: are these parents still alive (`fate.ts`)? */
  readonly findFates: OwnerCall<FateValues, readonly Fate[]>;
  /** To the parents' queue, before a bulk redrive: which of these children has their parent gone on without (`abandoned-children.ts`)? */
  readonly findAbandoned: OwnerCall<AbandonedValues, readonly boolean[]>;
  /** To the parents' queue: does the job with this first origin have steps, and so still exist? With null: does any of its jobs? */
  readonly hasSteps: OwnerCall<[first: JobOrigin | null], boolean>;
  /** To the parents' queue, before results are discarded: which ones do its jobs still need (`awaited-children.ts`)? */
  readonly listAwaited: OwnerCall<AwaitedValues, AwaitedPage>;
  /** To the children's queue: their parent has ended, so cancel them (`child-canceller.ts`). */
  readonly cancelChildren: OwnerCall<CancelValues, void>;
}

export interface RequestDeps {
  readonly metadata: Metadata;
  readonly childRequests: ChildRequests;
}

/**
 * Sends a request to the queue to which a parent has sent children. Returns null only if that queue is certainly gone. If this node does
 * not know the queue, it first catches up with the metadata. Both the id and the name must match, because a restore from a backup can lose
 * a queue and give its id to another stream.
 */
export async function askCalledQueue<Values, Result>(
  metadata: Metadata,
  { queue, queueId }: CalledQueue,
  send: OwnerCall<Values, Result>,
  values: NoInfer<Values>,
): Promise<Result | null> {
  const exists = (): boolean => liveEntry(metadata.view, queueId)?.name === queueStreamName(queue);
  if (!exists()) await requireCurrentView(metadata);
  if (!exists()) return null;
  const done = await send(queueId, values);
  return done === null ? null : done.result;
}
