/** The fields that the lists of queues, groups and subscriptions add on request. */
import { type TSchema, Type as t } from "@sinclair/typebox";
import { Count } from "./parts.ts";

export const SortCoverage = t.Object(
  {
    total: Count("The items that the sort includes"),
    isCut: t.Boolean({ description: "Whether the list has more items than can be sorted. The others are left out" }),
    uncheckedCount: Count("The items that may belong on this page or before it, but were not checked in time. Repeat the request"),
    failedCount: Count("The items whose values could not be read. They come last"),
  },
  { description: "With `sort`, how much of the list the order covers" },
);

export function summaryFields<Summary extends TSchema>(summary: Summary) {
  const row = t.Union([t.Object({ summary }), t.Object({ problem: t.String({ description: "Why there is no summary" }) })]);
  return {
    rows: t.Optional(t.Array(row, { description: "With `summaries` or `sort`, an entry for each of `items`" })),
    sorted: t.Optional(SortCoverage),
  };
}
