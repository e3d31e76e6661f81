/** `GET /_sys/queues`: the names of the queues, on request with their counts, sorted by one of them, or searched for a job's id. */

import { Type as t } from "@sinclair/typebox";
import { PicoError, unavailable } from "../../../../lib/errors.ts";
import { GroupAccess } from "../../../../services/groups/group-access.ts";
import type { QueueDescription } from "../../../../services/queues/definitions/queue-service.ts";
import { defaultDeadLetters } from "../../../../wire/queue-settings.ts";
import { type Document, OneOf } from "../../../../wire/schemas/parts.ts";
import { type Queue, QueueList } from "../../../../wire/schemas/queues.ts";
import { Expecting } from "../../../../wire/schemas/read-value.ts";
import { listDocument, listQuery, readListPage } from "../framework/parameters.ts";
import { routeOf } from "../framework/route.ts";
import {
  estimateByName,
  readSort,
  readSortedPage,
  SORTED_ITEMS_MAX,
  type Sort,
  SUMMARIES_MAX,
  summarizeEach,
  summaryQuery,
} from "../lists/summary-list.ts";
import { searchQueuesForId } from "./id-search.ts";
import { ANY_QUEUE, type AnyCall, FAMILY, queueDocument, queuesOf, requireInspect } from "./queues.ts";

const SORT_KEYS = ["name", "ready", "leased", "delayed", "dead", "oldestAgeMs"] as const;

export const QUEUE_LIST_ROUTE = routeOf(FAMILY)({
  method: "GET",
  path: "/_sys/queues",
  permission: requireInspect,
  summary: "List queues",
  description: "Returns one page of the queues whose sources the token covers.",
  query: {
    prefix: { description: "Only names that begin with this text.", schema: t.String() },
    search: { description: "Only names that contain this text, in upper or lower case.", schema: t.String() },
    stream: { description: "Only queues that have this stream as their source, or as `{source}/dead`.", schema: t.String() },
    stored: {
      description: "Adds `stored`, for the queues' streams of dead letters, or with `all`, for their sources too. It loads no queue.",
      schema: OneOf(["dead", "all"], "Which streams"),
    },
    ...summaryQuery(SORT_KEYS),
    jobId: {
      description:
        "Searches the queues for a job with this id or reference, which may have finished, and adds `lookups`. The first page has the " +
        "queues that most likely have it. The others have all queues by name, as many as can be searched in about two seconds.",
      schema: t.String({ minLength: 1 }),
    },
    ...listQuery("Names", Expecting("a whole number in plain digits", t.String({ pattern: "^\\+?[0-9]*$" }))),
  },
  responses: { ...ANY_QUEUE, 200: { description: "A page", schema: QueueList, example: { items: ["emails"] } } },
  async handle(call) {
    const { grant } = call.exchange;
    const query = call.query();
    const { prefix = "", search = "", stream, stored, summaries, jobId } = query;
    const { after, limit } = readListPage(query);
    if (jobId !== undefined && (query.sort !== undefined || summaries === "true")) {
      throw new PicoError("bad_request", "jobId cannot be combined with sort or summaries; leave those out", { what: "jobId" });
    }
    const absolute = (name: string) => grant?.resolve(name) ?? name;
    const access = new GroupAccess(grant);
    const text = search.toLowerCase();
    // A token's automatic prefix is not shown, so it must not match.
    const hasText = (queue: string) => access.listedName(queue).toLowerCase().includes(text);
    const hasStream = (source: string) => stream === undefined || [source, defaultDeadLetters(source)].includes(absolute(stream));
    const isMatch = (queue: string, source: string) => hasText(queue) && hasStream(source);
    const list = (from: string | null, count: number) =>
      queuesOf(call).list(absolute(prefix), from === null ? null : absolute(from), count, isMatch);
    const toNames = (queues: readonly string[]) => queues.map((queue) => access.listedName(queue));
    const withStored = async (queues: readonly string[]) =>
      stored !== undefined && { stored: [...(await queuesOf(call).countStored(queues, stored))] };
    const memoryNote = () => isShortOfMemory(call) && { isShortOfMemory: true };

    const sort = readSort(SORT_KEYS, query, { after, limit });
    if (jobId !== undefined) {
      const page = await searchQueuesForId(call, jobId, { list, after, limit });
      return { ...page, items: toNames(page.items), ...(await withStored(page.items)), ...memoryNote() };
    }
    if (sort !== null) {
      const page = await sortQueues(call, (await list(null, SORTED_ITEMS_MAX + 1)).queues, sort);
      return { ...page, items: toNames(page.items), ...(await withStored(page.items)), ...memoryNote() };
    }
    const { queues, hasMore } = await list(after, summaries === "true" ? Math.min(limit, SUMMARIES_MAX) : limit);
    return {
      ...listDocument(toNames(queues), hasMore),
      ...(await withStored(queues)),
      ...(summaries === "true" && { rows: await summarizeEach(call.context.clock, queues, (queue) => summarize(call, queue)) }),
    };
  },
});

/** A queue that has been asked leaves its open streams and cached blocks behind for a while, and thousands of those can fill a small node. */
function isShortOfMemory({ context }: AnyCall): boolean {
  return (context.memoryPressure?.level ?? "ok") !== "ok";
}

function sortQueues(call: AnyCall, items: readonly string[], sort: Sort<(typeof SORT_KEYS)[number]>) {
  const { key } = sort;
  const service = queuesOf(call);
  return readSortedPage<string, Document<typeof Queue>>(
    call.context.clock,
    {
      items,
      summarize: (queue) => summarize(call, queue),
      check: async (queue) => toSummary(call, queue, await service.describeForSort(queue)),
      sortValueOf: (summary, queue) => (key === "name" ? queue : summary[key]),
      estimate: key === "name" ? estimateByName((queue) => queue) : (queues) => service.estimateCounts(queues, key),
    },
    sort,
    call.exchange.request.signal,
  );
}

async function summarize(call: AnyCall, queue: string): Promise<Document<typeof Queue>> {
  return toSummary(call, queue, await queuesOf(call).describe(queue));
}

function toSummary(call: AnyCall, queue: string, description: QueueDescription): Promise<Document<typeof Queue>> {
  if (description.hasUnknownTail === true) throw unavailable("its jobs cannot be counted, because a part of its source does not respond");
  return queueDocument(call, queue, description);
}
