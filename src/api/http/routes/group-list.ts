/** `GET /_groups`: the names of the groups, on request with their totals, or sorted by one of them. */

import { Type as t } from "@sinclair/typebox";
import { requireViewOfConsumers } from "../../../services/auth/grant.ts";
import type { GroupFilter, GroupService, KnownStreams } from "../../../services/groups/core/group-service.ts";
import { GroupAccess } from "../../../services/groups/group-access.ts";
import { GroupList, type GroupSummary } from "../../../wire/schemas/groups.ts";
import type { Document } from "../../../wire/schemas/parts.ts";
import { Expecting } from "../../../wire/schemas/read-value.ts";
import { encodeCursor, listDocument, listQuery, readListPage } from "./framework/parameters.ts";
import { routeOf } from "./framework/route.ts";
import { ANY_NODE, FAMILY } from "./groups.ts";
import { estimateByName, readRank, readSort, readSortedPage, SUMMARIES_MAX, summarizeEach, summaryQuery } from "./lists/summary-list.ts";

const SORT_KEYS = ["name", "state", "memberCount", "lag", "lagMs"] as const;

type Summary = Document<typeof GroupSummary>;

export const GROUP_LIST_ROUTE = routeOf(FAMILY)({
  method: "GET",
  path: "/_groups",
  permission: requireViewOfConsumers,
  summary: "List groups",
  description: "Returns one page of the groups that the token may describe. Any node can respond.",
  query: {
    prefix: { description: "Only names that begin with this text.", schema: t.String() },
    stream: { description: "Leaves out the groups that are known not to read this stream or topic.", schema: t.String() },
    order: {
      description:
        "`use` puts the live groups first, and last those that were used only briefly or long ago. A group whose use changes between two pages may be repeated or missed.",
      schema: Expecting("use, or absent", t.String({ pattern: "^(use)?$" })),
    },
    ...summaryQuery(SORT_KEYS),
    ...listQuery("Names", Expecting("a whole number in plain digits", t.String({ pattern: "^\\+?[0-9]*$" }))),
  },
  responses: { ...ANY_NODE, 200: { description: "A page", schema: GroupList, example: { items: ["workers"] } } },
  async handle({ context: { clock, groups }, exchange: { grant, request }, query }) {
    const { prefix: given = "", stream, order, summaries } = query();
    const page = readListPage(query());
    const access = new GroupAccess(grant);
    const named = access.listFilter(given);
    const filter = stream === undefined ? named : onlyReadersOf(grant?.resolve(stream) ?? stream, named);
    const toNames = (stored: readonly string[]) => stored.map((name) => access.listedName(name));
    const summarize = async (group: string): Promise<Summary> => {
      const { kind, ...totals } = await access.restrict(groups).totals(group);
      return { ...totals, ...(kind !== "http" && { kind }) };
    };

    const sort = readSort(SORT_KEYS, query(), page);
    if (sort !== null) {
      const { key } = sort;
      const list = {
        items: await listByUse(groups, filter),
        summarize,
        sortValueOf: (summary: Summary, group: string) => (key === "name" ? group : summary[key]),
        estimate: key === "name" ? estimateByName((group: string) => group) : undefined,
      };
      const sorted = await readSortedPage(clock, list, sort, request.signal);
      return { ...sorted, items: toNames(sorted.items) };
    }
    const limit = summaries === "true" ? Math.min(page.limit, SUMMARIES_MAX) : page.limit;
    const withRows = async (items: readonly string[]) => summaries === "true" && { rows: await summarizeEach(clock, items, summarize) };
    if (order === "use") {
      const from = readRank(page.after);
      const listed = await listByUse(groups, filter);
      const items = listed.slice(from, from + limit);
      const next = from + limit < listed.length && { next: encodeCursor(String(from + limit)) };
      return { items: toNames(items), ...next, ...(await withRows(items)) };
    }
    const found = await groups.list(filter, page.after === null ? null : (grant?.resolve(page.after) ?? page.after), limit);
    return { ...listDocument(toNames(found.groups), found.hasMore), ...(await withRows(found.groups)) };
  },
});

function onlyReadersOf(stream: string, { prefix, accepts }: GroupFilter): GroupFilter {
  const mayRead = ({ names, othersPrefix }: KnownStreams): boolean =>
    names.includes(stream) || (othersPrefix !== null && stream.startsWith(othersPrefix));
  return { prefix, accepts: (group, streams) => mayRead(streams) && (accepts?.(group, streams) ?? true) };
}

async function listByUse(groups: GroupService, filter: GroupFilter): Promise<string[]> {
  const { live, idle } = await groups.byUse(filter);
  return [...live, ...idle];
}
