/**
 * Searches many queues for a job's id. No index leads from an id to its queue, so each queue is asked, and leaves memory again afterwards.
 *
 * The first page has the likeliest queues. That order changes with every send, so it cannot be continued without missing a queue. The later
 * pages therefore go through all queues by name.
 */

import { GroupAccess } from "../../../../services/groups/group-access.ts";
import type { QueueService, StoredRecords } from "../../../../services/queues/definitions/queue-service.ts";
import { parseRef, refPrefixOf } from "../../../../wire/jobs.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import { encodeCursor } from "../framework/parameters.ts";
import { askEach } from "../lists/ask-each.ts";
import { SORTED_ITEMS_MAX } from "../lists/summary-list.ts";
import { type Lookup, lookUpId, lookUpRef } from "./job-lookup.ts";
import { type AnyCall, queuesOf } from "./queues.ts";

const BATCH_QUEUES = 100;
/** After this long, a page begins no further batch. */
const PAGE_MS = 2000;
/** A cursor is this and the last name that has been searched. The name is empty after the first page, and an empty cursor means none. */
const CURSOR_MARK = ">";

interface SearchRequest {
  /** Takes `after` as the client names it. */
  readonly list: (after: string | null, limit: number) => ReturnType<QueueService["list"]>;
  readonly after: string | null;
  readonly limit: number;
}

interface SearchPage {
  readonly items: string[];
  readonly lookups: Lookup[];
  readonly next?: string;
  readonly unusedCount?: number;
}

export function searchQueuesForId(call: AnyCall, id: string, request: SearchRequest): Promise<SearchPage> {
  const { after } = request;
  if (after === null) return searchLikeliest(call, id, request);
  if (after.startsWith(CURSOR_MARK)) return searchByName(call, id, { ...request, after: after.slice(CURSOR_MARK.length) || null });
  throw invalidField("parameter", "cursor", "the next field of the previous response with jobId", encodeCursor(after));
}

async function searchLikeliest(call: AnyCall, id: string, { list, limit }: SearchRequest): Promise<SearchPage> {
  const { queues, hasMore } = await list(null, SORTED_ITEMS_MAX);
  const refPrefix = parseRef(id)?.prefix;
  const named = refPrefix === undefined ? [] : queues.filter((queue) => refPrefixOf(queue) === refPrefix);
  const byRef = await lookUpEach(call, named, (queue) => lookUpRef(call, queue, id));
  // An id can have the form of a reference, so only one that is found, or that cannot be looked up, ends the search.
  if (byRef.some(({ job, problem }) => job !== undefined || problem !== undefined)) return { items: named, lookups: byRef };

  const stored = await queuesOf(call).countStored(queues, "all");
  const ranked = queues.map((queue, at) => ({ queue, stored: stored[at] ?? null })).sort(byLikelihood);
  const items = ranked.slice(0, Math.min(limit, BATCH_QUEUES)).map(({ queue }) => queue);
  const lookups = await lookUpEach(call, items, (queue) => lookUpId(call, queue, id));
  // A queue that has had no job may still have the finished jobs of a deleted queue of its name. It is asked only if no other has the id.
  const isFound = lookups.some(({ job }) => job !== undefined);
  const others = ranked.slice(items.length).filter((other) => !isFound || mayHaveHadJobs(other.stored));
  if (hasMore || others.length > 0) return { items, lookups, next: encodeCursor(CURSOR_MARK) };
  const unusedCount = queues.length - items.length;
  return { items, lookups, ...(unusedCount > 0 && { unusedCount }) };
}

async function searchByName(call: AnyCall, id: string, { list, after, limit }: SearchRequest): Promise<SearchPage> {
  const { context, exchange } = call;
  const { queues, hasMore } = await list(after, limit);
  const untilMs = context.clock.monotonicMs() + PAGE_MS;
  const lookups: Lookup[] = [];
  while (lookups.length < queues.length && context.clock.monotonicMs() < untilMs && !exchange.request.signal.aborted) {
    const batch = queues.slice(lookups.length, lookups.length + BATCH_QUEUES);
    lookups.push(...(await lookUpEach(call, batch, (queue) => lookUpId(call, queue, id))));
  }
  const items = queues.slice(0, lookups.length);
  if (!hasMore && items.length === queues.length) return { items, lookups };
  return { items, lookups, next: encodeCursor(CURSOR_MARK + new GroupAccess(exchange.grant).listedName(items.at(-1) ?? "")) };
}

async function lookUpEach(call: AnyCall, queues: readonly string[], lookUp: (queue: string) => Promise<Lookup>): Promise<Lookup[]> {
  const outcomes = await askEach(call.context.clock, queues, (queue) => queuesOf(call).withoutKeepingLoaded(queue, () => lookUp(queue)));
  return Array.from(outcomes.values(), (outcome) => ("value" in outcome ? outcome.value : outcome));
}

function mayHaveHadJobs(stored: StoredRecords | null): boolean {
  return stored === null || stored.records > 0 || stored.lastWriteAtMs !== null;
}

type Candidate = { readonly stored: StoredRecords | null };

/** The queues that were used last come first. Those whose streams are unknown may be among them. */
function byLikelihood(left: Candidate, right: Candidate): number {
  const lastUseMsOf = ({ stored }: Candidate): number => (stored === null ? Number.MAX_SAFE_INTEGER : (stored.lastWriteAtMs ?? 0));
  return lastUseMsOf(right) - lastUseMsOf(left);
}
