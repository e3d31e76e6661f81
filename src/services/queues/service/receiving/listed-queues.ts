/**
 * Prepares a receive from many queues. It looks up the queues that the worker has listed, and divides the request's settlement (its acks,
 * retries and other outcomes) among them, by the queue id in each receipt.
 */
import { liveEntry } from "../../../../metadata/live-entry.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../../metadata/log/refresh-view.ts";
import { unknownReceipt } from "../../core/endings/settlement.ts";
import { receiptsIn, splitSettlement } from "../../core/endings/split-settlement.ts";
import { sourceOfQueue } from "../../definitions/directory.ts";
import type { QueueAccess } from "../../definitions/queue-access.ts";
import { noSuchQueue, queueStreamName, type Settlement } from "../../definitions/queue-service.ts";
import type { ListedQueues } from "./shared-receive.ts";

type ViewSource = Pick<Metadata, "view" | "registration" | "catchUp">;

/**
 * Returns the queues that do not exist. The view is refreshed only if it differs from what the worker expects, so that a worker with a
 * deleted queue does not need the database for each request.
 */
export async function findMissingQueues(
  metadata: ViewSource,
  access: QueueAccess,
  queues: readonly string[],
  expected: ReadonlySet<string>,
): Promise<ReadonlySet<string>> {
  for (const queue of queues) access.checkName(queue, "consume");
  const isMissing = (queue: string): boolean => metadata.view.streamByName(queueStreamName(queue)) === null;
  if (queues.some((queue) => isMissing(queue) !== expected.has(queue))) await requireCurrentView(metadata);
  return new Set(queues.filter(isMissing));
}

/** Checks the token against every queue. If it throws, the request must settle nothing. */
export async function findListedQueues(
  metadata: ViewSource,
  access: QueueAccess,
  queues: readonly string[],
  settlement: Settlement,
): Promise<ListedQueues & { readonly sources: readonly string[] }> {
  for (const queue of queues) access.checkName(queue, "consume");
  const settlementsById = splitSettlement(settlement);
  const lookUp = () => queues.map((queue) => metadata.view.streamByName(queueStreamName(queue)));
  let entries = lookUp();
  const isListed = (queueId: number): boolean => entries.some((entry) => entry?.streamId === queueId);
  // Another node may have created a queue, or deleted it and created it again.
  if (entries.includes(null) || !settlementsById.keys().every(isListed)) {
    await requireCurrentView(metadata);
    entries = lookUp();
  }
  const sources: string[] = [];
  const queueIds = entries.map((entry, queueAt) => {
    const queue = queues[queueAt] ?? "";
    if (entry === null) throw noSuchQueue(queue);
    const source = sourceOfQueue(entry);
    access.checkSource(source, queue, "consume");
    sources.push(source);
    return entry.streamId;
  });
  // Index the settlements by position in the worker's list. A receipt of a deleted queue is stale, and one of any other queue is an error.
  // A result of either is left out, so that its worker reports it alone.
  const settlements = new Map<number, Settlement>();
  let stale: string[] = [];
  for (const [queueId, part] of settlementsById) {
    const queueAt = queueIds.indexOf(queueId);
    if (queueAt >= 0) settlements.set(queueAt, part);
    else if (liveEntry(metadata.view, queueId) === null) stale = stale.concat(receiptsIn(part));
    else if (receiptsIn(part).length > 0) throw unknownReceipt(receiptsIn(part)[0] ?? "", true);
  }
  return { queueIds, sources, settlements, stale };
}
