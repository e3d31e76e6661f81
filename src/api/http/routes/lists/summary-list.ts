/**
 * What the lists of queues, groups and subscriptions share: a page with a summary of each item, and a sort across all pages. The summaries
 * of a page are always read for that request.
 */
import { Type as t } from "@sinclair/typebox";
import type { Clock } from "../../../../lib/clock.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import type { SortCoverage } from "../../../../wire/schemas/lists.ts";
import { type Document, OneOf } from "../../../../wire/schemas/parts.ts";
import { Expecting } from "../../../../wire/schemas/read-value.ts";
import { encodeCursor } from "../framework/parameters.ts";
import { askEach, type Outcome } from "./ask-each.ts";
import { type Estimate, Ranking, type SortValue } from "./ranking.ts";

/** Each summary may load its queue or group. */
export const SUMMARIES_MAX = 100;
export const SORTED_ITEMS_MAX = 50_000;
const SORT_WAIT_MS_DEFAULT = 1000;
const SORT_WAIT_MS_MAX = 10_000;

export interface Sort<Key extends string> {
  readonly key: Key;
  readonly isDescending: boolean;
  /** The number of items on the earlier pages. */
  readonly from: number;
  readonly limit: number;
  readonly waitMs: number;
}

export interface SortedList<Item, Summary> {
  /** In the order that decides between equal values. More than `SORTED_ITEMS_MAX` means that the list is too long to sort whole. */
  readonly items: readonly Item[];
  summarize(item: Item): Promise<Summary>;
  sortValueOf(summary: Summary, item: Item): SortValue;
  /** @default nothing is known without a check */
  readonly estimate?: ((items: readonly Item[]) => Promise<readonly Estimate[]>) | undefined;
  /** Summarizes an item that is probably not on the page. @default summarize */
  readonly check?: (item: Item) => Promise<Summary>;
}

export type SummaryRow<Summary> = { readonly summary: Summary } | { readonly problem: string };

interface SortedPage<Item, Summary> {
  readonly items: Item[];
  readonly rows: SummaryRow<Summary>[];
  readonly sorted: Document<typeof SortCoverage>;
  readonly next?: string;
}

export function summaryQuery(sortKeys: readonly string[]) {
  return {
    summaries: {
      description: `\`true\` adds \`rows\`. A page then has at most ${SUMMARIES_MAX} items.`,
      schema: Expecting("true, or absent", t.String({ pattern: "^(true)?$" })),
    },
    sort: {
      description:
        "Sorts across all pages, in descending order with a minus, and adds `rows` and `sorted`. " +
        "An item whose value changes between two pages may be repeated or missed.",
      schema: OneOf([...sortKeys, ...sortKeys.map((key) => `-${key}`)], "What to sort by"),
    },
    waitMs: {
      description: `After this long, a sort begins no more checks, and reports how many are missing. ${SORT_WAIT_MS_DEFAULT} by default.`,
      schema: t.Integer({ minimum: 0, maximum: SORT_WAIT_MS_MAX }),
    },
  };
}

/** Returns null if the request asks for no sort. `page` is what `readListPage` has returned. */
export function readSort<Key extends string>(
  keys: readonly Key[],
  { sort, waitMs = SORT_WAIT_MS_DEFAULT }: { readonly sort?: string | undefined; readonly waitMs?: number | undefined },
  page: { readonly after: string | null; readonly limit: number },
): Sort<Key> | null {
  const key = keys.find((each) => sort === each || sort === `-${each}`);
  if (key === undefined) return null;
  return { key, isDescending: sort !== key, from: readRank(page.after), limit: Math.min(page.limit, SUMMARIES_MAX), waitMs };
}

/** In any order but that of the names, a cursor is the number of items on the earlier pages. */
export function readRank(after: string | null): number {
  if (after === null) return 0;
  if (/^\d{1,9}$/.test(after)) return Number(after);
  throw invalidField("parameter", "cursor", "the next field of the previous response in the same order", encodeCursor(after));
}

export async function summarizeEach<Item, Summary>(
  clock: Clock,
  items: readonly Item[],
  summarize: (item: Item) => Promise<Summary>,
): Promise<SummaryRow<Summary>[]> {
  return Array.from((await askEach(clock, items, summarize)).values(), toRow);
}

/** Checks items until the page is certain, the sort's time is up, or the client has gone. It always checks a first batch. */
export async function readSortedPage<Item, Summary>(
  clock: Clock,
  list: SortedList<Item, Summary>,
  { isDescending, from, limit, waitMs }: Sort<string>,
  clientGone: AbortSignal,
): Promise<SortedPage<Item, Summary>> {
  const { summarize, check = summarize } = list;
  const all = list.items.slice(0, SORTED_ITEMS_MAX);
  const ranking = new Ranking(all, (await list.estimate?.(all)) ?? [], isDescending);
  const valueIn = (item: Item, outcome: Outcome<Summary>): SortValue => ("value" in outcome ? list.sortValueOf(outcome.value, item) : null);
  const outcomes = new Map<Item, Outcome<Summary>>();
  const untilMs = clock.monotonicMs() + waitMs;
  do {
    const unchecked = ranking.findUnchecked(from + limit).slice(0, SUMMARIES_MAX);
    if (unchecked.length === 0) break;
    // The first batch is the likeliest page. A refresh will ask for it again, so a check's extra work would be in vain.
    const checked = await askEach(clock, unchecked, outcomes.size === 0 ? summarize : check);
    for (const [item, outcome] of checked) outcomes.set(item, outcome);
    ranking.setValues(Array.from(checked, ([item, outcome]) => [item, valueIn(item, outcome)] as const));
  } while (clock.monotonicMs() < untilMs && !clientGone.aborted);

  const { items, uncheckedCount } = ranking.page(from, limit);
  const withoutSummary = items.filter((item) => !outcomes.has(item));
  for (const [item, outcome] of await askEach(clock, withoutSummary, summarize)) outcomes.set(item, outcome);
  const sorted = { total: all.length, isCut: list.items.length > all.length, uncheckedCount, failedCount: ranking.failedCount };
  return {
    items,
    rows: items.flatMap((item) => outcomes.get(item) ?? []).map(toRow),
    sorted,
    ...(from + limit < all.length && { next: encodeCursor(String(from + limit)) }),
  };
}

/** An `estimate` for a sort by name, which needs no check. */
export function estimateByName<Item>(nameOf: (item: Item) => string): (items: readonly Item[]) => Promise<Estimate[]> {
  return async (items) => items.map((item) => ({ value: nameOf(item) }));
}

function toRow<Summary>(outcome: Outcome<Summary>): SummaryRow<Summary> {
  return "value" in outcome ? { summary: outcome.value } : outcome;
}
